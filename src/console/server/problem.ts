// Turns errors into messages that say what has happened and what to do.
import { DatabaseError } from 'pg';
import type { Problem } from '../common/answers';

export class Trouble extends Error {
  constructor(readonly problem: Problem) {
    super(problem.title);
  }
}

export const noSuchQueue = (queue: string, role: string): Trouble =>
  new Trouble({ kind: 'missing', title: 'There is no such queue', detail: `The queue "${queue}" does not exist, or the role "${role}" has no privilege on it.` });

const OLDEST_VERSION = '3.0';

/** Takes the versions of the installed extensions by their names, and throws if one is too old. Versions compare as numbers. */
export function refuseOutdated(versions: Record<string, string>): void {
  const outdated = Object.entries(versions).filter(([, version]) => version.localeCompare(OLDEST_VERSION, 'en', { numeric: true }) < 0);
  if (outdated.length === 0) return;
  throw new Trouble({
    kind: 'version', title: 'This qlog is too old for the console',
    detail: `The database has ${outdated.map((each) => each.join(' ')).join(' and ')}. The console needs at least ${OLDEST_VERSION}.`,
    hint: `As a superuser, run in this database: ${outdated.map(([name]) => `ALTER EXTENSION ${name} UPDATE`).join('; ')}`,
  });
}

/** The pool says this if no connection became free. Its connections may serve slow requests, or wait for a server that hangs. */
export const isPoolTimeout = (error: unknown): boolean => error instanceof Error && error.message === 'timeout exceeded when trying to connect';

export const busy = (): Trouble =>
  new Trouble({ kind: 'failed', title: 'The console is busy', hint: 'Its connections serve other slow requests. Wait for those or cancel them, and try again.' });

/** What node-postgres says if a login or a statement gets no answer in time. */
const SILENCE = /^(timeout expired|Connection terminated due to connection timeout|Query read timeout)$/;

export function unreachable(error: unknown): Trouble {
  // If a name has several addresses, Node.js reports their errors as one without a message.
  const cause: unknown = error instanceof AggregateError ? error.errors[0] : error;
  const detail = cause instanceof Error ? cause.message : String(cause);

  if (SILENCE.test(detail)) {
    return new Trouble({ kind: 'connection', title: 'PostgreSQL does not answer', hint: 'Check the server, its disks and the network. The console keeps trying.' });
  }
  if (cause instanceof DatabaseError && /^(28|3D|42)/.test(cause.code ?? '')) {
    return new Trouble({ kind: 'connection', title: 'PostgreSQL refuses the login', detail, hint: 'Check the database, role, password and sslmode that qlog-console was started with.' });
  }
  return new Trouble({ kind: 'connection', title: 'No connection to PostgreSQL', detail, hint: 'Check that the server is running. The console keeps trying.' });
}

/** Takes the options of the router's foreign server. Of a node's connection string only the address is shown, because the rest may hold a password. */
export function onRouter(options: string[]): Trouble {
  const nodes = options.flatMap((option) => {
    const [, number, text] = /^(?:p|partition_)(\d+)=(.*)/s.exec(option) ?? [];
    const address = text?.match(/\w+\s*=\s*(?:'(?:\\.|[^\\'])*'|(?:\\.|\S)*)/g)?.filter((pair) => /^(host|port|dbname)\b/.test(pair));
    return text === undefined ? [] : `Node ${number}: ${address?.join(' ') || 'see the foreign server qlog'}`;
  });
  return new Trouble({
    kind: 'extension', title: 'This database is a router', detail: ['It has no queues of its own, and forwards each call to a node.', ...nodes].join('\n'),
    hint: 'Start a console for the primary of each node instead.',
  });
}

/** An error that the server did not send comes from the connection. */
export const endsConnection = (error: unknown): boolean => !(error instanceof DatabaseError) || /^(08|57P0[12])/.test(error.code ?? '');

export function problemOf(error: unknown): Problem {
  if (error instanceof Trouble) return error.problem;
  if (!(error instanceof DatabaseError)) {
    console.error(error);
    return { kind: 'failed', title: 'The console has failed', detail: String(error) };
  }
  const told = { detail: [error.message, error.detail].filter(Boolean).join('\n'), hint: error.hint };

  // A refused start has the SQLSTATE of its cause, which can be any.
  if (error.message === 'qlog is out of service') return { kind: 'service', title: error.message, detail: error.detail, hint: error.hint };
  switch (error.code) {
    case '42501':
      return { kind: 'privilege', title: 'This role lacks a privilege', ...told };
    case '23505':
      return { kind: 'failed', title: 'The dedup id is taken', ...told, hint: 'A newer message has it, or another group has not finished the old one yet.' };
    case '57014':
      return { kind: 'timeout', title: 'The statement took too long', ...told, hint: 'Try again, or start qlog-console with a longer --timeout.' };
    case '57P03':
      return { kind: 'service', title: 'qlog is starting', ...told };
    case '55000':
      // Apart from the outage above, this code concerns only the statement that met it.
      if (error.message.startsWith('cannot pause')) return { kind: 'failed', title: 'The partition cannot be paused', ...told };
      return { kind: 'failed', title: /\bqueue ".*" is paused$/s.test(error.message) ? 'The queue is paused' : 'PostgreSQL refuses this', ...told };
    default:
      return { kind: 'failed', title: 'PostgreSQL reports an error', ...told };
  }
}
