/**
 * The states of a client connection. Its activity says whether it may run a command, and its phase how far it is from
 * closing. The two are independent: a client whose input has closed still runs the commands that it has sent.
 */

export type Activity =
  /** The client runs each command as it arrives. */
  | 'running'
  /** Commands are left, which run in a later turn, or once the pending replies have been sent. */
  | 'stalled'
  /** The last command has no reply yet: it waits for an element, another shard or the end of a pause. */
  | 'blocked'
  /** The last command waits for locks or for earlier replies, and then runs from `Client.deferred`. */
  | 'suspended'
  /** Like `suspended`, while the command's data is read into memory. */
  | 'loading'

/** A stalled client can begin to wait, because a shard in the same thread may release it before its run has ended. */
export const nextActivities: Readonly<Record<Activity, readonly Activity[]>> = {
  running: ['stalled', 'blocked', 'suspended', 'loading'],
  stalled: ['running', 'stalled', 'blocked', 'suspended', 'loading'],
  blocked: ['running', 'stalled'],
  suspended: ['stalled'],
  loading: ['stalled'],
}

export type Phase =
  | 'open'
  /** The client reads no more input, and closes once the commands already received are answered. */
  | 'input-closed'
  /** The client runs no more commands, and closes once its pending replies are sent. */
  | 'ending'
  /** Either side has closed the stream. */
  | 'closed'

/** A connection may skip phases, but never returns to an earlier one. */
export const phases: readonly Phase[] = ['open', 'input-closed', 'ending', 'closed']
