/**
 * Coded errors: the only errors that a package throws deliberately.
 *
 * A code has the form `area.name` and never changes. Callers compare `error.code`, not the class or message. Each package
 * declares its errors in one table (`src/errors.ts`), and a test checks `docs/errors.md` against the tables.
 */

import { isError } from './realms.ts'

/** Whether a retry can succeed: never, after an external condition changes, or immediately. */
export type Retry = 'no' | 'later' | 'now'

export interface ErrorSpec {
  readonly retry: Retry
  /** A one-line message in which `{name}` is replaced by that detail. It states the cause and any remedy. */
  readonly text: string
}

export type ErrorDetails = Readonly<Record<string, string | number | boolean | undefined>>

type GivenDetails = Readonly<Record<string, ErrorDetails[string] | OrbitError['details']['issues']>>

/** An error with a stable `code` of the form `area.name`. The codes are listed in docs/errors.md. */
export class OrbitError extends Error {
  override readonly name = 'OrbitError'
  readonly code: string
  readonly retry: Retry
  /** `store.invalid_value` also has `issues`, each with the path of its field. */
  readonly details: ErrorDetails & {
    readonly issues?: readonly { readonly path: readonly PropertyKey[]; readonly message: string }[]
  }

  constructor(code: string, spec: ErrorSpec, details: GivenDetails, cause?: unknown) {
    super(fill(spec.text, details), cause === undefined ? undefined : { cause })
    this.code = code
    this.retry = spec.retry
    this.details = details as this['details']
  }
}

type ErrorMaker = (details?: GivenDetails, cause?: unknown) => OrbitError

export type ErrorTable<Names extends string> = Readonly<Record<Names, ErrorMaker>> & {
  readonly area: string
  readonly specs: Readonly<Record<Names, ErrorSpec>>
}

/** Declares the errors of one area. `engineErrors.disk_full({ path })` then creates one with code `engine.disk_full`. */
export function defineErrors<Names extends string>(area: string, specs: Record<Names, ErrorSpec>): ErrorTable<Names> {
  const makers: Record<string, unknown> = { area, specs }
  for (const [name, spec] of Object.entries<ErrorSpec>(specs)) {
    const make: ErrorMaker = (details = {}, cause) => new OrbitError(`${area}.${name}`, spec, details, cause)
    makers[name] = make
  }
  return makers as ErrorTable<Names>
}

/** True for an error with this code, even if another copy of this package created it. */
export function hasCode(error: unknown, code: string): boolean {
  return isError(error) && (error as { code?: unknown }).code === code
}

function fill(text: string, details: GivenDetails): string {
  return text.replace(/\{(\w+)\}/g, (whole, name: string) =>
    Object.hasOwn(details, name) ? String(details[name]) : whole,
  )
}

/** Returns the result of the synchronous `run`, or undefined if it throws an error with this code. */
export function unlessCode<Result>(code: string, run: () => Result): Result | undefined {
  try {
    return run()
  } catch (error) {
    if (hasCode(error, code)) return undefined
    throw error
  }
}
