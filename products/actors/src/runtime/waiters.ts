/** Long polls and other waiting requests under the actors' limit. */

import type { Clock } from '@orbitkv/runtime'
import { type LongPollOptions, LongPolls } from '@orbitkv/shard'
import { actorErrors } from '../api/errors.ts'
import { actorLimits } from '../api/limits.ts'

const max = actorLimits.subscriptionsMax

/** Their `wait` throws `actors.overloaded`, naming `what`, if too many are waiting. */
export function newWaiters(clock: Clock, what = 'subscriptions', options: LongPollOptions = {}): LongPolls<string> {
  const admit = (waitingCount: number): void => {
    if (waitingCount >= max) throw actorErrors.overloaded({ max, what })
  }
  return new LongPolls(clock, { ...options, admit })
}
