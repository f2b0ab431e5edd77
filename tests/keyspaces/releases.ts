/** Generates two releases of a booking's schema, in each library. The second adds fields with defaults, and a status. */

import type { Random } from '@orbitkv/base'
import { type } from 'arktype'
import * as v from 'valibot'
import { z } from 'zod'
import * as mini from 'zod/mini'
import { z as z3 } from 'zod/v3'

/** The libraries' types have nothing in common. */
export type Untyped = ReturnType<ObjectConstructor>
type Builders = Record<string, (...parts: Untyped[]) => Untyped>

const zodLike = (lib: Untyped): Builders => ({
  text: () => lib.string(),
  number: () => lib.number(),
  oneOf: (values) => lib.enum(values),
  literal: (value) => lib.literal(value),
  object: (fields) => lib.object(fields),
  array: (item) => lib.array(item),
  record: (item) => lib.record(lib.string(), item),
  tagged: (options) => lib.discriminatedUnion('kind', options),
  union: (options) => lib.union(options),
  lazy: (schema) => lib.lazy(() => schema),
  withDefault: (schema, value) => schema.default(value),
  transform: (schema, change) => schema.transform(change),
  refine: (schema, holds) => schema.refine(holds),
})

const libraries: Record<string, Builders> = {
  'Zod 4': zodLike(z),
  'Zod 3': zodLike(z3),
  'Zod Mini': {
    ...zodLike(mini),
    withDefault: (schema, value) => mini._default(schema, value),
    transform: (schema, change) => mini.pipe(schema, mini.transform(change)),
    refine: (schema, holds) => schema.check(mini.refine(holds)),
  },
  Valibot: {
    ...zodLike(v),
    oneOf: (values) => v.picklist(values),
    tagged: (options) => v.variant('kind', options),
    withDefault: (schema, value) => v.optional(schema, value),
    transform: (schema, change) => v.pipe(schema, v.transform(change)),
    refine: (schema, holds) => v.pipe(schema, v.check(holds)),
  },
  ArkType: {
    text: () => type('string'),
    number: () => type('number'),
    oneOf: (values) => type.enumerated(...values),
    literal: (value) => type.unit(value),
    object: (fields) => type({ ...fields, '+': 'delete' }),
    array: (item) => item.array(),
    record: (item) => type({ '[string]': item }),
    tagged: ([one, other]) => one.or(other),
    union: ([one, other]) => one.or(other),
    lazy: (schema) => schema,
    withDefault: (schema, value) => schema.default(typeof value === 'object' ? () => structuredClone(value) : value),
    transform: (schema, change) => schema.pipe(change),
    refine: (schema, holds) => schema.narrow(holds),
  },
}

export function releasesOf(random: Random) {
  const library = random.pick(Object.keys(libraries))
  const lib = libraries[library]
  const [parsesDate, inCents, hasTotal, isRefined, isTagged, isLazy] = Array.from({ length: 6 }, () => random.chance(2))
  const defaults = Object.fromEntries(
    ['refunded', 'size', 'fee', 'count', 'min'].map((name) => [name, random.pick([0, 1, 40, 2048, 2 ** 31])]),
  )
  function schemaOf(isNew: boolean) {
    const added = (name: string) => isNew && { [name]: lib.withDefault(lib.number(), defaults[name]) }
    const item = lib.object({ sku: lib.text(), ...added('count') })
    let schema = lib.object({
      name: lib.transform(lib.text(), (text: string) => text.trim()),
      status: lib.oneOf(['open', 'paid', ...(isNew ? ['refunded'] : [])]),
      quantity: lib.number(),
      price: inCents ? lib.transform(lib.number(), (euros: number) => euros * 100) : lib.number(),
      at: parsesDate ? lib.transform(lib.text(), (text: string) => new Date(text)) : lib.text(),
      prefs: lib.object({ theme: lib.text(), ...added('size') }),
      pay: (isTagged ? lib.tagged : lib.union)([
        lib.object({ kind: lib.literal('card'), number: lib.text(), ...added('fee') }),
        lib.object({ kind: lib.literal('bank'), iban: lib.text() }),
      ]),
      items: lib.array(isLazy ? lib.lazy(item) : item),
      limits: lib.record(lib.object({ max: lib.number(), ...added('min') })),
      ...added('refunded'),
      ...(isNew && { extra: lib.withDefault(lib.object({ tags: lib.array(lib.text()) }), { tags: [] }) }),
    })
    if (isRefined) schema = lib.refine(schema, (booking: Untyped) => booking.quantity < 100)
    return hasTotal ? lib.transform(schema, (one: Untyped) => ({ ...one, total: one.quantity * one.price })) : schema
  }
  return { library, parsesDate, inCents, hasTotal, isRefined, defaults, schemas: [schemaOf(false), schemaOf(true)] }
}
