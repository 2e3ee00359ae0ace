// Released programs may import the class Worker from this path.
'use strict';

const { Worker } = require('./legacy/worker');

module.exports = { Worker };
