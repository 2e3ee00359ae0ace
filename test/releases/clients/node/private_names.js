// For node --require: gives the released tests the private modules that they know.
'use strict';

const Module = require('node:module');

const MOVED = {
  pool: 'db/pool',
  feed: 'run/popping',
  answers: 'run/answering',
  durations: 'time/durations',
};

const load = Module._load;
Module._load = function (request, ...rest) {
  const [, lib, name] = /^(.*\/clients\/node\/lib)\/(\w+)$/.exec(request) ?? [];
  return load.call(this, MOVED[name] ? `${lib}/${MOVED[name]}` : request, ...rest);
};
