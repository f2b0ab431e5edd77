/** Compile-time checks that values can be stored. A check evaluates to `never` if it passes. */

/** The arguments of a method or view, without its context. */
export type Arguments<F> = F extends (ctx: never, ...args: infer Args) => unknown ? Args : never
export type Result<F> = F extends (...args: never) => infer Value ? Awaited<Value> : never

type Extended = Date | ReadonlyMap<unknown, unknown> | ReadonlySet<unknown> | bigint | Uint8Array
type Foreign = symbol | RegExp | PromiseLike<unknown> | ArrayBuffer | ArrayBufferView | ((...args: never) => unknown)

/** Limits the depth of the checks, so that they terminate on recursive types. */
type IsTooDeep<Depth extends unknown[]> = Depth['length'] extends 8 ? true : false
type IsAny<Value> = 0 extends 1 & Value ? true : false

/** The paths at which the value may hold something that the codec refuses. */
export type MaybeUnstorable<Value, Codec, Path extends string, Depth extends unknown[] = []> = true extends
  | IsAny<Value>
  | IsTooDeep<Depth>
  ? never
  : Value extends string | number | boolean | null | undefined
    ? never
    : Value extends Extended
      ? Codec extends 'superjson'
        ? Value extends Iterable<infer Member>
          ? MaybeUnstorable<Member, Codec, Path, [...Depth, 0]>
          : never
        : Path
      : Value extends Foreign
        ? Path
        : Value extends readonly (infer Member)[]
          ? MaybeUnstorable<Member, Codec, `${Path}[]`, [...Depth, 0]>
          : {
              [Key in keyof Value & string]-?: MaybeUnstorable<Value[Key], Codec, `${Path}.${Key}`, [...Depth, 0]>
            }[keyof Value & string]

/** The paths at which the value can never be stored as JSON. Rejecting only these cannot break a working program. */
export type SurelyUnstorable<Value, Path extends string, Depth extends unknown[] = []> = true extends
  | IsAny<Value>
  | IsTooDeep<Depth>
  | ([Value] extends [never] ? true : false)
  ? never
  : [Value] extends [Extended]
    ? Path
    : [Value] extends [object]
      ? [Value] extends [readonly unknown[]]
        ? never
        : string extends keyof Value
          ? never
          : {
              [Key in keyof Value & string]-?: SurelyUnstorable<Value[Key], `${Path}.${Key}`, [...Depth, 0]>
            }[keyof Value & string]
      : never

/**
 * Turns a failed check into a compile error. If `Paths` is not `never`, this requires a property that no definition
 * has, whose name makes the compiler's message describe the problem.
 */
export type Refusal<Paths, Problem extends string> = [Paths] extends [never]
  ? unknown
  : { readonly [Path in Paths & string as `${Path} ${Problem}`]: never }

export type Unusable<Paths> = [Paths] extends [never]
  ? unknown
  : { readonly reason: `${Paths & string} cannot be stored as JSON; set codec to superjson` }
