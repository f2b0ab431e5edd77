/**
 * The rules that `strict`, `children` and `reauthenticate` select. docs/actor-runs.md teaches the strict ones, and
 * docs/actor-defaults.md has the others. A run stores the name of its rules, so the meaning of a name never changes.
 */

export type RulesName = 'default' | 'wait' | 'strict'

export interface RunRules {
  readonly name: RulesName
  /** Whether every child is a wait. Otherwise runtime/child-stays.ts applies. */
  readonly waitsForChildren: boolean
  /** Whether a waiting call runs before any further step begins. */
  readonly yieldsToCalls: boolean
  /** Whether only steps with `cancellable: false` begin after a cancellation. */
  readonly staysCancelled: boolean
  /** Whether `ctx.start` refuses a failed run, unless it is given `replace`. */
  readonly keepsFailedRuns: boolean
}

export interface Rules extends RunRules {
  /** The rules of a run that an earlier release began, and that has therefore recorded none. */
  readonly unrecorded: RunRules
  /**
   * Whether an open stream is authenticated only `once`, or again. The answer is then taken as it is (`exact`), with a guess about
   * objects (`repeated`), or with all guesses of runtime/login-guesses.ts (`guessed`).
   */
  readonly logins: 'once' | 'exact' | 'repeated' | 'guessed'
}

export interface RuleOptions {
  readonly strict?: boolean | undefined
  readonly children?: 'wait' | undefined
  readonly reauthenticate?: boolean | undefined
}

const released = { yieldsToCalls: false, staysCancelled: false, keepsFailedRuns: false }

export const runRules: Readonly<Record<RulesName, RunRules>> = {
  strict: { name: 'strict', waitsForChildren: true, yieldsToCalls: true, staysCancelled: true, keepsFailedRuns: true },
  wait: { name: 'wait', waitsForChildren: true, ...released },
  default: { name: 'default', waitsForChildren: false, ...released },
}

export function rulesOf({ strict, children, reauthenticate }: RuleOptions): Rules {
  // A stay may end at any moment, so a run of release 0.7.0 already allows for a wait, and one of 0.6.0 needs it.
  const unrecorded = runRules[children ?? 'default']
  if (strict) return { ...runRules.strict, unrecorded, logins: 'exact' }
  const logins = reauthenticate === undefined ? 'guessed' : reauthenticate ? 'repeated' : 'once'
  return { ...unrecorded, unrecorded, logins }
}
