/**
 * The fixed limits of actors; docs/actors.md lists them. Those that can be set are in config.ts and in
 * definitions.
 */

import { day, hour, MiB, minute } from '@orbitkv/base'

export const actorLimits = {
  /** The length of an id, a key, or the name of a reminder or event. */
  nameBytesMax: 512,
  /**
   * The size of a state, argument list, result, key's value or event. It leaves room for the record's header within the
   * store's default value limit.
   */
  valueBytesMax: 1_000_000,
  valueDepthMax: 60,
  /**
   * The total number of messages, events, reminders and keys that one call may write. It must not exceed 1,024, the
   * number of sequence numbers available to one write.
   */
  effectsMax: 1000,
  effectBytesMax: 16 * MiB,
  remindersMax: 10_000,
  /** The stored runs of one actor, including failed ones. */
  runsMax: 10_000,
  /** The steps, sleeps and waits of one run, and also the signals that it has not taken yet. */
  stepsMax: 1000,
  /** The total size of a run's results, and of the reads and changes of the state that its replay needs. */
  journalBytesMax: 32 * MiB,
  outboxMax: 100_000,
  /** The total size of the arguments in all mailboxes of a shard. */
  mailboxBytesMax: 256 * MiB,
  /** How many calls of one type may wait on a shard because the type has reached its `concurrency` limit. */
  permitWaitersMax: 10_000,
  callDepthMax: 64,
  subscriptionsMax: 10_000,
  pageActorsMax: 10_000,
  /** A shard ends a page of results, events or messages at this size. */
  pageBytesMax: 4 * MiB,
  /** How long the reply to a call with an idempotency key is kept by default. */
  receiptMs: 10 * minute,
  /** The longest `idempotencyTtl`. */
  receiptMsMax: 30 * day,
  /** How long the reply to a nested call is kept once its caller has committed. */
  nestedReceiptMs: hour,
  /** How long an undelivered message and a dead letter are kept. */
  messageMs: 30 * day,
} as const
