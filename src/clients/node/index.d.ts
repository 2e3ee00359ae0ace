import type { Client, ClientConfig } from 'pg';

/** An interval such as '5 min'. */
export type Duration = string;

export type Key = string | number | bigint;

/** A Client, or a client of a Pool. A Pool itself commits each call on its own. */
export interface Queryable {
  query(text: string, values?: any[]): Promise<{ rows: any[] }>;
}

/** A leased message. The payload and the headers are decoded JSON. */
export interface Message<Payload = any> {
  queue: string;
  message_id: string;
  partition: string;
  attempt: number;
  payload: Payload;
  payload_bytes: Buffer | null;
  headers: any;
  dedup_id: string | null;
  pushed_at: Date;
  /** Too large for a Number. */
  lease_id: string;
}

export type Handler<Payload = any> = (client: Client, message: Message<Payload>) => unknown;

export interface WorkerOptions {
  /** The messages in one pop: 10, or 1 with concurrency. Always 1 with atomic off. */
  batch?: number;
  /** The consumer group. */
  group?: string;
  lease?: Duration;
  /** Serves the queues evenly instead of in order. */
  fair?: boolean;
  /** The length of one wait, and so the time that an idle worker needs to stop: '2 s'. */
  wait?: Duration;
  /** true runs the handler in the transaction of the ack. false runs it before the ack, outside any transaction. */
  atomic?: boolean;
  /** The number of handlers that run at once, each with its own connection: 1. */
  concurrency?: number;
  /** The wait before the first retry, for queues without the option retry_delay: '1 s'. It doubles. */
  retryDelay?: Duration;
  /** false lets a lease end under a slow handler. */
  renew?: boolean;
  /** Replaces console.warn. */
  log?: (text: string, error: unknown) => void;
}

/** Calls a handler for each message of some queues. */
export class Worker<Payload = any> {
  /**
   * @param config For pg.Client; {} uses the PG* environment variables. Several are tried in turn until one is the primary.
   * @param queues One name, or several with the most urgent first.
   */
  constructor(config: string | ClientConfig | (string | ClientConfig)[], queues: string | string[], handler: Handler<Payload>, options?: WorkerOptions);
  /** Works until stop() is called. Reconnects after errors, unless they are permanent. */
  run(): Promise<void>;
  /** Lets run() return after the current messages. */
  stop(): void;
  /** Calls stop() at SIGTERM or SIGINT. A second signal ends the process at once. */
  stopOnSignals(): void;
}

/** Throw this in a handler to make the message a dead letter without retries. */
export class Reject extends Error {}

/** Throw this in a handler to put the message off without using up an attempt. */
export class Snooze extends Error {
  constructor(delay: Duration);
  delay: Duration;
}

/** The arguments of queue_push that a batch has once. */
export interface CommonOptions {
  delay?: Duration;
  deliverAt?: Date;
  ttl?: Duration;
  onDuplicate?: 'ignore' | 'replace' | 'error';
}

export interface PushOptions extends CommonOptions {
  partition?: Key;
  dedupId?: Key;
  headers?: unknown;
}

/** The arrays have an element for each message. */
export interface BatchOptions extends CommonOptions {
  partitions?: readonly (Key | null | undefined)[];
  dedupIds?: readonly (Key | null | undefined)[];
  headers?: readonly unknown[];
}

/** Pushes a Buffer, or anything else as JSON, in the client's transaction. Returns the id. */
export function push(db: Queryable, queue: string, payload: unknown, options?: PushOptions): Promise<string>;

/** Pushes all messages or none, and returns their ids in order. */
export function pushBatch(db: Queryable, queue: string, payloads: readonly unknown[], options?: BatchOptions): Promise<string[]>;

export interface Pushed {
  messageId: string;
  partition: string;
  dedupId: string | null;
  headers: any;
  payload: any;
  deliverAt: Date | null;
}

/** Each field is a value, or a function that tests one. */
export type Expected = { [Field in keyof Pushed]?: Pushed[Field] | ((value: Pushed[Field]) => boolean) } & { count?: number };

/**
 * Fails unless the queue has such a message, or exactly count of them, and returns those that match.
 * It sees unfinished messages, also those of the client's open transaction.
 */
export function assertPushed(db: Queryable, queue: string, expected?: Expected): Promise<Pushed[]>;
