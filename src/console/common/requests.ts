// What the page may ask for. Unknown fields are refused, because a misspelt filter would match more than was meant.
import * as v from 'valibot';

export type State = v.InferOutput<typeof State>;
export type Filter = v.InferOutput<typeof Filter>;
export type Picked = v.InferOutput<typeof Picked>;
export type Target = v.InferOutput<typeof Target>;
export type Payload = v.InferOutput<typeof Payload>;
export type Action = v.InferOutput<typeof Action>;
export type Order = v.InferOutput<typeof Order>;
export type OfOutcomes = v.InferOutput<typeof OfOutcomes>;
export type OfEnded = v.InferOutput<typeof OfEnded>;
export type OfTotals = v.InferOutput<typeof OfTotals>;
export type OfLongJobs = v.InferOutput<typeof OfLongJobs>;
export type OfTimeline = v.InferOutput<typeof OfTimeline>;
export type OfFailedJobs = v.InferOutput<typeof OfFailedJobs>;
export type OfKept = v.InferOutput<typeof OfKept>;
export type Slice = v.InferOutput<typeof Slice>;

const queue = v.string();
const State = v.picklist(['ready', 'leased', 'retrying', 'delayed', 'paused', 'dead']);
const id = v.pipe(v.string(), v.uuid('A message id is a UUID.'));
const time = v.pipe(v.string(), v.isoTimestamp());
const flag = v.optional(v.literal('1'));

/** The number of rows before a page of a list. */
const skip = v.optional(v.pipe(v.string(), v.digits(), v.maxLength(9)));

export const OfQueue = v.strictObject({ queue });
export const OfPage = v.strictObject({ skip });
export const OfQueuePage = v.strictObject({ queue, skip });
export const OfKeys = v.strictObject({ queue, skip_busiest: skip, skip_blocked: skip });
export const OfHealth = v.strictObject({ queue: v.optional(queue), whole: v.optional(v.string()) });
export const OfMessage = v.strictObject({ queue, id });
export const OfWholeMessage = v.strictObject({ queue, id, all: flag });
export const OfBackOff = v.strictObject({ queue, refused: flag });
export const OfGroup = v.strictObject({ queue, group: v.optional(v.string()) });
export const OfOutcomes = v.strictObject({ queue, id: v.optional(id), before: v.optional(v.string()), skip });
export const Search = v.strictObject({ text: v.string(), queue: v.optional(queue), all: flag });
export const OfHandlers = v.strictObject({
  search: v.optional(v.string()), queue: v.optional(v.string()), skip_handlers: skip, skip_schedules: skip, skip_runners: skip,
});
export type OfHandlers = v.InferOutput<typeof OfHandlers>;
export const OfFlows = v.strictObject({ id: v.optional(id), skip });
export const OfStages = v.strictObject({ all: flag, skip });
export const OfJob = v.strictObject({ id });
export const Download = v.strictObject({ queue, id, part: v.picklist(['payload', 'headers']) });
export const Reasons = v.strictObject({ queue, group: v.optional(v.string()), all: flag, skip });
export const Period = v.strictObject({ queue, seconds: v.pipe(v.string(), v.digits()) });

/** The outcomes of the history with which a job leaves a group. Only a dead one can come back. */
export const ENDINGS = ['acked', 'dead', 'expired', 'deleted', 'replaced'] as const;

/** `before` is the place of the last row of the previous page. */
export const OfEnded = v.strictObject({
  queue, outcome: v.optional(v.picklist(ENDINGS)), before: v.optional(v.pipe(v.string(), v.regex(/^[^/]+\/\d{1,9}$/, 'This is not a place in the history.'))),
});
export const OfTotals = v.strictObject({ queue, group: v.string(), days: v.picklist(['1', '7', '14']) });
export const OfGaps = v.strictObject({ queue, since: v.optional(time), all: flag });

/** The dead letters of one error. `text` is a part of the error, as it is stored or as it is shown. */
const oneError = { error: v.string(), since: v.optional(time), text: v.optional(v.string()), queue: v.optional(queue) };

export const OfFailures = v.strictObject({ since: v.optional(time), text: v.optional(v.string()), all: flag, skip });
export const OfFailedJobs = v.strictObject({ ...oneError, all: flag, skip });

/** The fields `at_` come from the `resume` of the last answer. */
export const OfKept = v.strictObject({
  text: v.pipe(v.string(), v.nonEmpty('Give a text to search for.')),
  queue: v.optional(queue),
  key: v.optional(v.string()),
  at_queue: v.optional(queue),
  at_key: v.optional(v.string()),
  at_position: v.optional(v.pipe(v.string(), v.digits(), v.maxLength(18))),
  at_place: v.optional(v.pipe(v.string(), v.hexadecimal())),
  all: flag,
});

/** `skip` is the number of newest records that are left out. */
export const OfTimeline = v.strictObject({ queue, id, skip });

/** An empty `step` asks for the jobs that have done none. A page begins after the job with the id `after` in the group `after_group`. */
export const OfLongJobs = v.strictObject({
  queue: v.optional(queue),
  step: v.optional(v.string()),
  wait: v.optional(v.string()),
  kind: v.optional(v.picklist(['event', 'any', 'sleep', 'retry', 'none'])),
  after: v.optional(id),
  after_group: v.optional(v.string()),
  all: flag,
});

const Filter = v.strictObject({
  queue,
  state: State,
  group: v.optional(v.string()),
  key: v.optional(v.string()),
  id: v.optional(id),
  text: v.optional(v.string()),
  reason: v.optional(v.string()),
});

/**
 * The messages of a filter that follow the place `from`, or precede it. However many dead letters there are, `all` asks for the times
 * of their deaths, and `by_time` for the order of these times.
 */
export const Slice = v.strictObject({
  ...Filter.entries, from: v.optional(v.pipe(v.string(), v.regex(/^t?[0-9a-fA-F]+$/, 'This is not the place of a message.'))), backwards: flag, all: flag, by_time: flag,
});

/** A row of qlog_messages. The group is null in a queue that has none. */
const Picked = v.strictObject({ id, group: v.nullable(v.string()) });

/** All messages that match the filter, or only the picked ones among them. */
const Target = v.strictObject({ filter: Filter, picked: v.optional(v.array(Picked)) });

const Payload = v.strictObject({ format: v.picklist(['json', 'hex']), text: v.string() });

/** Asks to leave alone what the action would have no effect on, and to say so. */
const skip_unaffected = v.optional(v.boolean());

export const Action = v.variant('kind', [
  v.strictObject({ kind: v.picklist(['redrive', 'delete']), target: Target }),
  v.strictObject({ kind: v.literal('reject'), target: Target, skip_unaffected }),
  v.strictObject({ kind: v.literal('run'), target: Target, skip_unaffected }),
  v.strictObject({ kind: v.literal('reschedule'), target: Target, at: time, skip_unaffected }),

  // `also` names the groups in which the message has not failed, and that the user lets have the new one.
  v.strictObject({ kind: v.literal('correct'), queue, id, payload: Payload, also: v.array(v.string()) }),
  v.strictObject({ kind: v.literal('restart'), queue, id, group: v.string() }),
  v.strictObject({ kind: v.literal('send'), queue, id, group: v.string(), name: v.string(), payload: v.string() }),
  v.strictObject({ kind: v.literal('retry-failures'), ...oneError }),
  v.strictObject({ kind: v.literal('run-again'), queue, id }),
  v.strictObject({ kind: v.literal('purge'), queue }),
  v.strictObject({ kind: v.literal('end-back-off'), queue }),
  v.strictObject({
    kind: v.literal('push'), queue, payload: Payload, key: v.nullable(v.string()), headers: v.nullable(v.string()), delay: v.nullable(v.string()),
  }),
  v.strictObject({ kind: v.picklist(['release', 'terminate']), queue, lease: v.pipe(v.string(), v.digits()) }),
  v.strictObject({ kind: v.picklist(['pause', 'resume']), queue, side: v.picklist(['push', 'pop', 'both']), skip_unaffected }),
  v.strictObject({ kind: v.picklist(['pause-group', 'resume-group']), queue, group: v.string(), skip_unaffected }),

  // Without a group, this holds for all.
  v.strictObject({ kind: v.picklist(['pause-key', 'resume-key']), queue, key: v.string(), group: v.optional(v.string()) }),
  v.strictObject({ kind: v.picklist(['pause-schedule', 'resume-schedule', 'run-schedule']), queue, name: v.string(), skip_unaffected }),
  v.strictObject({ kind: v.picklist(['continue-flow', 'cancel-flow']), flow: v.pipe(v.string(), v.uuid('A flow id is a UUID.')) }),

  // With a group, this changes the group's own options, and not the queue's.
  v.strictObject({
    kind: v.literal('options'), queue, group: v.optional(v.string()),
    changes: v.pipe(v.array(v.strictObject({ name: v.string(), value: v.nullable(v.string()) })), v.nonEmpty()),
  }),
]);

/**
 * An action, with the id, the count and the time of the preview that the user has agreed to, and the codes of the warnings that they have seen.
 * A script may skip the preview, but `previewed` insists on it.
 */
export const Order = v.strictObject({
  id, action: Action, count: v.pipe(v.number(), v.safeInteger(), v.minValue(0)), counted_at: time,
  previewed: v.optional(v.boolean()), accepted: v.optional(v.array(v.string())),
});
