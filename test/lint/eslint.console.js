// The recommended rules of ESLint, typescript-eslint and React's hooks, for src/console.
'use strict';

module.exports = [
  require('@eslint/js').configs.recommended,
  ...require('typescript-eslint').configs.recommended,
  require('eslint-plugin-react-hooks').configs.flat.recommended,
  { rules: { '@typescript-eslint/explicit-module-boundary-types': 'error' } },
  // The page shows ages by the clock of each render, and keeps the last error in a ref. No React Compiler caches its renders.
  { rules: { 'react-hooks/purity': 'off', 'react-hooks/refs': 'off' } },
];
