/**
 * Adds the defaults of a schema to a stored record. A read cannot parse the record, which would transform it again. Nothing here
 * may import Node modules.
 */

import { isConstant } from './constants.ts'
import { type Field, type Form, formOf, optionsFor, outputOf, type Schema } from './forms.ts'
import { schemasMax } from './limits.ts'
import { deepCopy, partsOf } from './parts.ts'

/** A place in a value that has a default, or that may contain one. It has one of the first five members. */
export interface Member {
  /** A field that has a default. */
  readonly field?: Field
  /** A field with defaults inside it. */
  readonly inside?: Field
  /** A container with defaults inside its undeclared parts. */
  readonly each?: Form
  /** The options of a union. */
  readonly options?: readonly Schema[]
  /** A schema, and the steps that convert its output. */
  readonly steps?: readonly Schema[]
  /** The members inside a field or a container, from their first use on. */
  inner?: Member[]
}

/** Returns the value of a missing field, or undefined to leave it out. With `isConditional`, other records get another or none. */
export type Take = (field: Field, isConditional?: boolean) => unknown

const membersBySchema = new WeakMap<Schema, Member[]>()
const constants = new WeakMap<Field, unknown>()

export function membersOf(schema: Schema): Member[] {
  let members = membersBySchema.get(schema)
  if (members) return members
  const form = formOf(schema)
  const { fields, rest, options = [], steps } = form
  const containers = options.filter(
    (one) => !/string|number|boolean|null$|undefined|literal|unit|domain|proto/i.test(formOf(one).kind),
  )
  members = [...fields.values()].flatMap((field) => [
    ...(field.make ? [{ field }] : []),
    ...(hasDefaults(field.schema) ? [{ inside: field }] : []),
  ])
  if (hasDefaults(rest)) members.push({ each: form })
  if (containers.some(hasDefaults))
    members.push(...(containers.length > 1 ? [{ options: containers }] : membersOf(containers[0])))
  for (const [at, step] of steps.entries())
    if (hasDefaults(step))
      members.push(...(steps.slice(at + 1).some(converts) ? [{ steps: steps.slice(at) }] : membersOf(step)))
  membersBySchema.set(schema, members)
  return members
}

function converts(schema: Schema): boolean {
  const { type, options, steps } = formOf(schema)
  return steps.some(converts) || !(type || options || steps.length || schema.isCheck)
}

function hasDefaults(schema: Schema | undefined): boolean {
  return defaultsIn(schema).length > 0
}

/** The fields with defaults at any depth. A recursive schema can be endless, so the list of a large one ends with undefined. */
export function defaultsIn(schema: Schema | undefined): (Field | undefined)[] {
  const found: Field[] = []
  const all = new Set([schema])
  for (const one of all) {
    if (all.size > schemasMax) return [...found, undefined]
    if (one === undefined) continue
    const { fields, rest, options = [], steps } = formOf(one)
    for (const field of fields.values()) if (all.add(field.schema) && field.make) found.push(field)
    for (const inner of [rest, ...options, ...steps]) all.add(inner)
  }
  return found
}

/** Returns a copy of a field's default, or undefined if that is generated. */
export function constantOf(field: Field): unknown {
  if (!constants.has(field)) constants.set(field, isConstant(field.make!) ? field.make!() : undefined)
  const value = constants.get(field)
  return typeof value === 'object' ? made(field) : value
}

export function made(field: Field): unknown {
  return deepCopy(field.make!())
}

interface Definition {
  readonly schema?: Schema | undefined
  readonly indexes?: Readonly<Record<string, object>> | undefined
}

/**
 * Adds the missing defaults to a decoded value, in place. By default, it throws for one that would differ at the next read,
 * or in an index of fields, which records one default for all records.
 */
export function withDefaults<Value>(value: Value, { schema, indexes }: Definition, take?: Take): Value {
  if (schema === undefined) return value
  take ??= (field, isConditional) => {
    const constant = constantOf(field)
    const names = ({ fields }: { fields?: string[] }): unknown => fields?.join('.').split('.').includes(field.name)
    if (constant !== undefined && !(isConditional && Object.values(indexes ?? {}).some(names))) return constant
    const reason = constant === undefined ? 'is generated' : 'an index cannot see'
    throw new Error(`it lacks ${field.name}, whose default ${reason}; store it with migrate((record) => record)`)
  }
  return fill(value, membersOf(schema), take)
}

/** Below a conversion, `converted` holds its result for `value`. A field that the result lacks was only an input. */
export function fill<Value>(value: Value, members: readonly Member[], take: Take, converted?: [unknown]): Value {
  if (typeof value !== 'object' || value === null) return value
  const record = value as Record<string, unknown>
  const outputs = converted && partsOf({ ...Object(converted[0]) })
  for (const member of members) {
    const { field, inside, each } = member
    if (field) {
      const { name } = field
      const isNull = field.isForNull && record[name] === null
      if ((record[name] !== undefined && !isNull) || (outputs && outputs.get(name) === undefined)) continue
      const given = take(field, isNull)
      if (given !== undefined) record[name] = outputs ? deepCopy(outputs.get(name)) : given
    } else if (inside || each) {
      member.inner ??= membersOf(inside?.schema ?? each!.rest!)
      const { inner } = member
      if (inside) fill(record[inside.name], inner, take, outputs && [outputs.get(inside.name)])
      else if (Array.isArray(value) && !converted)
        for (let at = each!.fields.size; at < value.length; at++) fill(value[at], inner, take)
      else {
        const all = converted && partsOf(converted[0])
        for (const [name, part] of partsOf(value))
          if (!each!.fields.has(String(name))) fill(part, inner, take, all && [all.get(name)])
      }
    } else fillConditionally(value, member, take, converted)
  }
  return value
}

/** Only a record that lacks a default pays for running a schema. */
function fillConditionally(value: object, { options, steps }: Member, take: Take, converted?: [unknown]): void {
  const found = options ? optionsFor(options, value) : steps!.slice(0, 1)
  let lacks = false
  for (const one of found)
    fill(value, membersOf(one), () => {
      lacks = true
    })
  const schema = lacks && (found[1] ? found.find((one) => outputOf(one, value)) : found[0])
  if (!schema) return
  const inner = membersOf(schema)
  const output = steps
    ?.slice(1)
    .reduce((input, step) => outputOf(step, input), fill<unknown>(deepCopy(value), inner, made))
  fill(value, inner, (field) => take(field, true), steps ? [output] : converted)
}
