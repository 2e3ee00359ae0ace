// For node --require: gives the released tests the private modules that they know, on top of
// today's code. Their mocks have the shapes of that time, so each class translates its arguments.
'use strict';

const Module = require('node:module');

/** Turns the mocked parts of a run into today's services. */
function toServices(lib, { settings, servers, pool }, stopping) {
  const { RUNNER_MODE } = require(`${lib}/run/mode`);
  const { workerMode } = require(`${lib}/legacy/mode`);
  const mode = settings.sharesPool ? workerMode({ batch: settings.popLimit }) : RUNNER_MODE;
  if (settings.sharesPool) pool.ownPool = new mode.OwnPool(servers, pool);
  const queues = (settings.queues ?? []).map(([name, handling]) => ({ name, handling }));
  const clock = { fearedStallMs: 0 };
  return { settings: { ...settings, queues }, servers, pool, mode, stopping, clock };
}

const MODULES = {
  durations: (lib) => require(`${lib}/time/durations`),

  pool: (lib) => ({
    Pool: class extends require(`${lib}/db/pool`).Pool {
      constructor(servers, size) {
        servers.features = {};
        super(servers, size, require(`${lib}/run/mode`).RUNNER_MODE);
      }
    },
  }),

  feed: (lib) => ({
    Feed: class extends require(`${lib}/legacy/mode`).workerMode({}).Popper {
      constructor(services, { stopping, backlog, wanted, accept }) {
        const slots = { accept, throughput: backlog, load: { freeSlots: wanted(), unacked: 0 } };
        super(toServices(lib, services, stopping), slots);
      }

      async fetch() {
        const { id, messages } = await this.services.settings.pop(this.statements);
        return messages.map((message) => ({ ...message, lease_id: id, payload: '1' }));
      }
    },
  }),

  answers: (lib) => ({
    Answers: class extends require(`${lib}/run/answering`).Answerer {
      constructor(mocks) {
        const services = toServices(lib, mocks);
        super(services, {});
        this.link = this.statements;
        this.renewer = new (require(`${lib}/run/renewing`).Renewer)(services, this);
      }

      tick(now) {
        const { Lease } = require(`${lib}/rules/lease`);
        for (const lease of this.leases) {
          // The old test's lease has only the fields that its release read.
          Object.setPrototypeOf(lease, Lease.prototype);
          Object.assign(lease, { renewedAt: 0, policy: { leaseMs: 30000 } });
        }
        this.renewer.renewDue(now);
      }
    },
  }),
};

const load = Module._load;
Module._load = function loadWithOldNames(request, ...rest) {
  const [, lib, name] = /^(.*\/clients\/node\/lib)\/(\w+)$/.exec(request) ?? [];
  return Object.hasOwn(MODULES, name) ? MODULES[name](lib) : load.call(this, request, ...rest);
};
