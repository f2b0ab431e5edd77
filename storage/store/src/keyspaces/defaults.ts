/**
 * The defaults that a schema gives for missing fields. Standard Schema cannot list them, and validating a stored value would
 * transform it again, so they are read from the object and array schemas of Zod, Valibot and ArkType. The client shares this
 * code, so nothing here may import Node modules.
 */

import type { StandardSchema } from './codec-types.ts'

/** A member of an object that has a default, or that may contain one. */
export interface Member {
  /** Undefined for every item of an array. */
  readonly name: string | undefined
  /** Returns a new copy of the default. */
  readonly make?: () => unknown
  readonly inner?: readonly Member[]
}

const membersBySchema = new WeakMap<object, Member[]>()
const noMembers: readonly Member[] = []

export function membersOf(given: unknown): readonly Member[] {
  if (!given) return noMembers
  const schema = Object(given)
  const known = membersBySchema.get(schema)
  if (known) return known
  const members: Member[] = []
  membersBySchema.set(schema, members)
  const { def = schema._def, branches } = schema
  // The defaults of a transformation's input say nothing about the stored output. Zod 4 hides that input in `def.in`.
  if (def?.effect?.type === 'transform' || schema.pipe?.some?.(({ type }: Action) => type.endsWith('transform')))
    return members
  const wrapped = def?.innerType ?? def?.schema ?? schema.wrapped
  if (wrapped) members.push(...membersOf(wrapped))
  const [structure, other] =
    branches?.flatMap((branch: Structured) => (branch.morphs ? {} : (branch.structure ?? []))) ?? []
  const props: Prop[] =
    (!other && structure?.props) ||
    Object.entries(schema.shape ?? schema.entries ?? {}).map(([key, value]) => ({ key, value }) as Prop)
  for (const { key, value, default: input } of props) {
    const make = (): unknown => outputOf(value, typeof input === 'function' ? input() : input)
    const made = make()
    if (made !== undefined && made !== 'undefined' && !isCoerced(value)) members.push({ name: key, make })
  }
  // A schema that contains itself finds the defaults above.
  for (const { key, value } of [
    ...props,
    { value: schema.element ?? schema.item ?? structure?.sequence?.variadic } as Prop,
  ]) {
    const inner = membersOf(value)
    if (inner.length > 0) members.push({ name: key, inner })
  }
  return members
}

/** A member as ArkType lists it. The others keep the default in the member's schema. */
interface Prop {
  readonly key?: string
  readonly value: StandardSchema<unknown>
  readonly default?: unknown
}

interface Structured {
  readonly structure?: object
  readonly morphs?: unknown
}

/** A step of a pipe of Valibot. */
interface Action {
  readonly type: string
}

/** Whether a schema of Zod would convert a missing value, as to `false`, instead of replacing it. */
function isCoerced(schema: unknown): boolean {
  const { def = Object(schema)._def } = Object(schema)
  if (!def || 'defaultValue' in def || 'catchValue' in def) return false
  return def.coerce || isCoerced(def.innerType ?? def.in ?? def.schema)
}

function outputOf(schema: StandardSchema<unknown>, input: unknown): unknown {
  try {
    const result = Object(schema['~standard'].validate(input))
    result.catch?.(() => {})
    return result.issues ? undefined : result.value
  } catch {
    // A conversion that cannot take undefined gives no default.
    return undefined
  }
}

/** Adds the missing defaults to a decoded value, in place. */
export function withDefaults<Value>(
  value: Value,
  members: readonly Member[],
  defaultOf: (member: Member) => unknown = (member) => member.make!(),
): Value {
  if (typeof value !== 'object' || value === null) return value
  for (const member of members) {
    const { name, inner } = member
    if (name === undefined) {
      if (Array.isArray(value)) for (const item of value) withDefaults(item, inner!, defaultOf)
    } else if (inner) withDefaults(value[name as keyof Value], inner, defaultOf)
    else if (value[name as keyof Value] === undefined) Reflect.set(value, name, defaultOf(member))
  }
  return value
}
