/**
 * Applies a schema to a value that replaces a stored record. Nothing here may import Node modules.
 *
 * A merge is an `UPDATE`. It follows the schema down to the parts that have changed, and parses only those. On the way back, it runs
 * the checks and conversions of each whole. A put parses every part that the schema declares. Both keep the stored fields that the
 * value passes on and the schema does not declare, and neither adds or changes such a field.
 */

import { isRestored } from '@orbitkv/codecs'
import { indexErrors } from '../index-errors.ts'
import type { SchemaIssue } from './codec-types.ts'
import { made } from './defaults.ts'
import { attempt, type Form, formOf, optionsFor, outputOf, type Schema } from './forms.ts'
import { originsOf } from './origins.ts'
import { containerOf, deepCopy, drops, fromParts, isSame, type Parts, partsOf } from './parts.ts'
import { invalidValue, pathOf, resultOf, shown } from './schema.ts'

type Path = readonly unknown[]

/** What a conversion makes of a part: for the old record, the new one, the old one again, and its own output. */
type Outputs = [old: unknown, output: unknown, repeated: unknown, again: unknown]

/** The containers, checks and conversions that a value passes, in their order. */
function stepsOf(schema: Schema, value: unknown): Form[] {
  const form = formOf(schema)
  const { type, options, steps, kind } = form
  let first = type || steps.length === 0 ? [form] : []
  if (options) {
    const fitting = optionsFor(options, value)
    const faults = (one: Schema): number => attempt(one, value).issues?.length ?? 0
    first = stepsOf(
      (fitting[0] ? fitting : options).reduce((best, one) => (faults(one) < faults(best) ? one : best)),
      value,
    )
  }
  const all = [...first, ...steps.flatMap((step) => stepsOf(step, value))]
  // Each side of an intersection would take the other's fields of a shared part for unknown ones, so the library parses it whole.
  const isShared = ([name, part]: [unknown, unknown]): unknown =>
    containerOf(part) && all.filter((one) => schemaAt(one, name))[1]
  return /intersect/i.test(kind) && [...partsOf(value)].some(isShared) ? [form] : all
}

function schemaAt({ fields, rest }: Form, name: unknown): Schema | undefined {
  return fields.get(String(name))?.schema ?? rest
}

export function updated(
  whole: Schema,
  keyspace: string,
  key: unknown,
  stored: unknown,
  given: unknown,
  isPut?: boolean,
): unknown {
  const issues: SchemaIssue[] = []
  const report = (path: Path, found: readonly SchemaIssue[]): void => {
    for (const one of found) issues.push({ message: one.message, path: [...path, ...pathOf(one)] as string[] })
  }
  const discard = (path: Path): void => report(path, [{ message: 'the schema would discard this change' }])
  const isUntouched = (before: unknown, after: unknown): boolean => !isPut && isSame(before, after)

  function update(schema: Schema, before: unknown, after: unknown, path: Path): unknown {
    const type = containerOf(after)
    const count = issues.length
    if (type && type === containerOf(before)) {
      const output = updateParts(schema, before, after, path, type)
      // The value of a put is valid as a whole, so a schema around the faulty part has a fallback.
      if (!isPut || issues.length === count) return output
      issues.length = count
    }
    const result = resultOf(schema, keyspace, after)
    if (result.issues) return report(path, result.issues)
    const output = deepCopy(result.value)
    if (!isPut && type && drops(after, output)) updateParts(schema, undefined, after, path, type)
    if (!isPut && before !== undefined && !isRestored(output, after)) assertOnce(output, outputOf(schema, output), path)
    return output
  }

  function assertOnce(output: unknown, again: unknown, path: Path): void {
    if (again !== undefined && !isSame(output, again))
      throw indexErrors.transformed_twice({ keyspace, key: shown(key), field: path.join('.') || 'the value' })
  }

  function updateParts(schema: Schema, before: unknown, after: unknown, path: Path, type: string): unknown {
    const count = issues.length
    const old = partsOf(before)
    const steps = stepsOf(schema, after)
    const earlier = before === undefined ? steps : stepsOf(schema, before)
    const isVariant = steps.some((step, at) => step !== earlier[at])
    const isConverted = steps.some((step) => !step.type && !step.schema.isCheck)
    /** The names that the steps so far have accepted or computed. It is undefined before the first container. */
    let known: Set<unknown> | undefined
    let parts = partsOf(after)
    const inputOf = (all: Parts): unknown =>
      fromParts(type, known && type === 'Object' ? new Map([...all].filter(([name]) => known!.has(name))) : all)
    /** The output of the last conversion. */
    let latest: Parts = new Map()
    const isInput = (name: unknown): boolean =>
      latest.has(name) || steps.some(({ fields, key }) => key || fields.has(name as string))

    for (const step of steps) {
      if (issues.length > count) return after
      if (step.type === type) {
        known ??= new Set()
        const origins = /Array|Set/.test(type) && step.fields.size === 0 && originsOf(old, parts)
        const next: Parts = new Map()
        for (let [name, part] of parts) {
          const inner = schemaAt(step, name)
          const from = origins ? origins[name as number] : name
          // Another option of a union has other rules for the same name.
          const isOld = old.has(from) && !(isVariant && !earlier.some((one) => schemaAt(one, name) === inner))
          if (step.key && !old.has(name) && outputOf(step.key, Number(name)) === undefined)
            name = update(step.key, undefined, name, [...path, name])
          if (inner && !(isOld && isUntouched(old.get(from), part)))
            part = update(inner, isOld ? old.get(from) : undefined, part, [...path, name])
          if (inner || step.isLoose) known.add(name)
          next.set(name, part)
        }
        const missing = new Set<unknown>(step.key ? [...old.keys()].filter((name) => !next.has(name)) : [])
        for (const field of type === 'Object' ? step.fields.values() : []) {
          const { name } = field
          known.add(name)
          if (next.has(name)) continue
          if (field.make) next.set(name, made(field))
          else if (old.has(name) || isVariant || isConverted) missing.add(name)
          if (field.make && isConverted && !old.has(name)) old.set(name, next.get(name))
        }
        // Only the container knows which parts it requires, and how many it allows.
        if (!isPut && (origins || type === 'Array' ? old.size !== parts.size : missing.size > 0)) {
          const found = attempt(step.schema, fromParts(type, parts)).issues ?? []
          const isOwn = ([name, deeper]: Path): boolean =>
            type === 'Object' ? deeper === undefined && missing.has(name) : name === undefined || !parts.has(name)
          report(
            path,
            found.filter((one) => isOwn(pathOf(one))),
          )
        }
        parts = next
        continue
      }

      // A conversion may change its argument in place.
      const { isCheck } = step.schema
      const input = inputOf(parts)
      const copy = isCheck ? inputOf(parts) : deepCopy(input)
      const result = isCheck || !known ? resultOf(step.schema, keyspace, copy) : attempt(step.schema, copy)
      if (result.issues) {
        // A rule that has been tightened does not concern a field that was breaking it already.
        const faults = isCheck && !isPut ? attempt(step.schema, inputOf(old)).issues : undefined
        const isOld = (issue: SchemaIssue, [name] = pathOf(issue)): unknown =>
          name !== undefined && isSame(old.get(name), parts.get(name)) && faults?.some((one) => pathOf(one)[0] === name)
        report(
          path,
          result.issues.filter((one) => !isOld(one)),
        )
      } else if ((known && !isCheck) || !isSame(input, result.value)) {
        const { value } = result
        const again = type === 'Object' ? { ...Object(input), ...Object(value) } : value
        // The old record runs before and after the new one, so that a tick of the clock shows as a difference between those two.
        const outputs = [inputOf(old), input, inputOf(old), again].map((one) => outputOf(step.schema, deepCopy(one)))
        const next = converted(before, fromParts(type, parts), outputs as Outputs, path, known && isInput)
        if (containerOf(next) !== type) return next
        parts = partsOf(next)
        latest = partsOf(value)
        known &&= new Set(latest.keys())
        // A later conversion may need a field that is not stored.
        for (const [name, part] of partsOf(outputs[0])) if (known && !old.has(name)) old.set(name, part)
      }
    }

    for (const [name, part] of known && issues.length === count ? parts : []) {
      if (known!.has(name)) continue
      if (isVariant && earlier.some((one) => schemaAt(one, name))) parts.delete(name)
      else keepUnknown(parts, old, name, part, path)
    }
    return fromParts(type, parts)
  }

  function keepUnknown(parts: Parts, old: Parts, name: unknown, part: unknown, path: Path): void {
    if (!isPut && !isSame(part, old.get(name))) discard([...path, name])
    if (old.has(name) && part !== undefined) parts.set(name, old.get(name))
    else parts.delete(name)
  }

  /**
   * Takes from a conversion's output what follows from the change. A part stays as it is if the conversion gives the same for the old
   * record, or something else each time. `isInput` tells the fields that the schema declares.
   */
  function converted(
    before: unknown,
    after: unknown,
    outputs: Outputs,
    path: Path,
    isInput?: (name: unknown) => boolean,
  ): unknown {
    const [previous, output, repeated, again] = outputs
    const type = containerOf(output)
    if (!type || type !== containerOf(after) || type !== containerOf(before)) {
      if (isPut || before === undefined) return deepCopy(output)
      if (isSame(before, after) && (isSame(output, previous) || !isSame(previous, repeated))) return after
      if (!isSame(output, after)) assertOnce(output, again, path)
      return deepCopy(output)
    }
    const [old, given, earlier, parts, ...others] = [before, after, ...outputs].map((one) => partsOf(one))
    const origins = /Array|Set/.test(type) && originsOf(old, given)
    const isMoved = (from: unknown, at: number): boolean => isSame(given.get(from), parts.get(at))
    // The conversion has sorted or filtered the items.
    if (origins && (parts.size !== given.size || originsOf(given, parts).every(isMoved))) return output
    for (const [name, part] of parts) {
      const from = origins ? origins[name as number] : name
      const at = [...path, name]
      const passed = given.has(name) ? given.get(name) : undefined
      const isComputed = isInput && !origins && !isInput(name)
      if (isComputed && !isPut && passed !== undefined && !isSame(passed, old.get(from)) && !isSame(passed, part))
        discard(at)
      else
        parts.set(
          name,
          converted(old.get(from), passed, [earlier.get(from), part, others[0].get(from), others[1].get(name)], at),
        )
    }
    // A field that the conversion computes only for the old record goes.
    for (const [name, part] of origins ? [] : given)
      if (!parts.has(name) && !earlier.has(name) && !isInput?.(name)) keepUnknown(parts, old, name, part, path)
    return fromParts(type, parts)
  }

  // A merge that changes nothing still stores the defaults that only a parse can find.
  const output = !containerOf(given) && isUntouched(stored, given) ? given : update(whole, stored, given, [])
  if (issues.length === 0) return output
  if (isUntouched(stored, given)) return given
  throw invalidValue(keyspace, key, issues)
}
