/**
 * The rule that decides whether a call may start. mailbox.ts gathers the facts, and docs/actor-runs.md prints the table.
 *
 * For example, two calls of `pay` arrive. The first runs, and becomes a run at its step. The second meets that run, which works, and
 * waits. It would also wait if that run slept, since a method does not overlap itself.
 */

/** With `try`, the method runs on the committed state, and counts only if it has changed nothing but runs. See trial.ts. */
export type Verdict = 'run' | 'try' | 'wait' | 'refuse'

/**
 * A `synchronous` call has yet to be tried. A `passing` one needs only the lock: it is a hook, a deletion, the next turn of a run that
 * works, or a call whose trial has signalled or cancelled a run.
 */
export type Call = 'shared' | 'passing' | 'synchronous' | 'exclusive' | 'other'

/** A method of the same actor that came before the call, and has not ended. */
export interface Earlier {
  readonly kind: 'default' | 'reentrant' | 'exclusive'
  /** An `executing` method has the lock. A `working` one is between two turns, and an `asleep` one awaits only sleeps and signals. */
  readonly state: 'executing' | 'working' | 'asleep' | 'queued'
  readonly isSameMethod: boolean
  /** Whether it waits for the call, directly or through children. */
  readonly isCaller: boolean
}

interface Row {
  readonly call: string
  readonly earlier: string
  readonly verdict: Verdict
  readonly applies: (call: Call, earlier: Earlier) => boolean
}

const holds = ({ kind, state, isSameMethod, isCaller }: Earlier): boolean =>
  kind === 'default' && !isCaller && state !== 'executing' && (state === 'working' || isSameMethod)
const excludes = (call: Call, { kind }: Earlier): boolean => call === 'exclusive' && kind === 'exclusive'
const executes = (_: Call, { state }: Earlier): boolean => state === 'executing'

function row(call: string, earlier: string, verdict: Verdict, applies: Row['applies']): Row {
  return { call, earlier, verdict, applies }
}

/** The first row that applies decides. */
export const rows: readonly Row[] = [
  row('`shared`', 'any', 'run', (call) => call === 'shared'),
  row('not async', 'holds the actor', 'try', (call, one) => call === 'synchronous' && holds(one)),
  row('any but a hook', 'holds the actor', 'wait', (call, one) => call !== 'passing' && holds(one)),
  row(
    '`exclusive`',
    'is `exclusive`, and awaits the call',
    'refuse',
    (call, one) => excludes(call, one) && one.isCaller,
  ),
  row('`exclusive`', 'is `exclusive`, even if asleep', 'wait', excludes),
  row('any', 'executes, and awaits the call', 'refuse', (call, one) => executes(call, one) && one.isCaller),
  row('any', 'executes', 'wait', executes),
  row('any', 'is asleep, `reentrant` or `exclusive`, or awaits the call', 'run', () => true),
]

export function decide(call: Call, earlier: Earlier): Verdict {
  let index = 0
  while (!rows[index].applies(call, earlier)) index++
  return rows[index].verdict
}
