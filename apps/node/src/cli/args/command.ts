/**
 * Types for command definitions. Parsing (parse.ts), help (help.ts), completion (completion.ts) and the documentation
 * (docs.ts) are all generated from the table in ../catalogue.ts.
 */

import type { ExitName } from '../exit-codes.ts'

export type FlagKind = 'switch' | 'text' | 'count' | 'bytes' | 'duration' | 'choice'

/** What shell completion suggests for a value. */
export type Completes = 'file' | 'folder' | 'nothing'

export interface Flag {
  /** The flag's name, without the leading dashes. */
  readonly name: string
  readonly kind: FlagKind
  /** The placeholder for the value in help text, such as `DIR`. */
  readonly value?: string
  readonly choices?: readonly string[]
  readonly min?: number
  readonly max?: number
  /** Shown in help only. The command applies the default itself. */
  readonly default?: string
  readonly help: string
  /** The configuration key that the flag overrides. The configuration loader then validates the value. */
  readonly configKey?: string
  /** An environment variable that supplies the flag, for flags without a configuration key. */
  readonly env?: string
  readonly completes?: Completes
}

export interface Operand {
  /** The placeholder in help text, such as `KEY`. */
  readonly name: string
  readonly help: string
  readonly required: boolean
  /** Consumes all remaining operands. */
  readonly many?: boolean
  readonly choices?: readonly string[]
  readonly completes?: Completes
}

export interface Example {
  readonly line: string
  readonly does: string
}

export interface Command {
  readonly name: string
  /** One line for the list of commands. */
  readonly summary: string
  /** The paragraphs of the command's help text. */
  readonly description: readonly string[]
  readonly operands: readonly Operand[]
  readonly flags: readonly Flag[]
  readonly examples: readonly Example[]
  /** Exit codes in addition to the common ones (ok, usage, configuration, internal, interrupted and terminated). */
  readonly exits: readonly ExitName[]
  /** The command shuts down gracefully when interrupted. Other commands exit immediately. */
  readonly drains?: boolean
  /** The values of the first operand for which `drains` holds. */
  readonly drainingActions?: readonly string[]
  /** The command runs even if the configuration is invalid. */
  readonly needsNoConfig?: boolean
}

/** The flag as shown in help, such as `--data DIR`. */
export function flagLabel(flag: Flag): string {
  return flag.kind === 'switch' ? `--${flag.name}` : `--${flag.name} ${valueLabel(flag)}`
}

export function valueLabel(flag: Flag): string {
  return flag.value ?? flag.kind.toUpperCase()
}
