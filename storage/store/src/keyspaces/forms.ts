/**
 * What a schema consists of. Standard Schema only validates a whole input, whereas a stored record is an output. So reads and
 * merges need the parts of a schema, which this file finds in those of Zod, Valibot and ArkType. Any other schema is one step
 * without parts. Nothing here may import Node modules.
 */

import { messageOf } from '@orbitkv/base'
import type { SchemaResult, StandardSchema } from './codec-types.ts'
import { resultOf } from './schema.ts'

export interface Schema extends StandardSchema<unknown> {
  /** Marks a step that refines the result of the steps before it, and converts nothing. */
  readonly isCheck?: boolean
}

export interface Field {
  readonly name: string
  readonly schema: Schema
  /** Computes the default, if the field has one. The result may share objects with earlier ones. */
  readonly make?: (() => unknown) | undefined
  /** Whether the default also replaces null. */
  readonly isForNull?: boolean
}

export interface Form {
  readonly schema: Schema
  /** The container that it checks itself, as `containerOf` names it. */
  readonly type?: string | undefined
  /** The declared fields of an object, or the first items of a tuple. */
  readonly fields: ReadonlyMap<string, Field>
  /** The schema of every other part, and that of its name. */
  readonly rest?: Schema | undefined
  readonly key?: Schema | undefined
  /** Whether it keeps the other parts unchecked. */
  readonly isLoose?: boolean
  /** The options of a union. */
  readonly options?: readonly Schema[] | undefined
  /** The schemas that a value passes after that, in their order. */
  readonly steps: readonly Schema[]
  /** The library's own name for it. */
  readonly kind: string
  /** The values that a literal allows. */
  readonly values?: unknown[] | undefined
}

/** A library's own structure, which has no public type. */
type Internal = ReturnType<ObjectConstructor>

const forms = new WeakMap<Schema, Form>()

export function formOf(schema: Schema): Form {
  let form = forms.get(schema)
  if (form === undefined) {
    const { vendor } = schema['~standard']
    const describe = vendor === 'arktype' ? ofArkType : vendor === 'zod' ? ofZod : vendor === 'valibot' && ofValibot
    const { kind = '', fields = [], steps = [], literal, ...rest }: Internal = describe ? describe(schema) : {}
    form = {
      ...rest,
      schema,
      kind,
      type: /object|record/i.test(kind)
        ? 'Object'
        : /array|tuple/i.test(kind)
          ? 'Array'
          : /set/i.test(kind)
            ? 'Set'
            : /map/i.test(kind)
              ? 'Map'
              : undefined,
      fields: new Map(fields.map((field: Field) => [field.name, field])),
      steps: steps.filter(Boolean),
      values: /^(zod)?literal|unit/i.test(kind) ? [literal].flat() : undefined,
    } as Form
    forms.set(schema, form)
  }
  return form
}

function ofZod(schema: Internal): Internal {
  const def = schema._zod?.def ?? schema._def
  const kind = def.typeName ?? def.type
  const { checks, effect, catchall, keyType, valueType } = def
  // The copy runs the checks or the effect of a schema without what comes before them.
  let own: Internal
  if (
    effect ||
    (schema._zod && checks?.length && !/string|number|bigint|boolean|date|enum|literal|custom/.test(kind))
  ) {
    const passing = { _parseSync: ({ data }: Internal) => ({ status: 'valid', value: data }) }
    const copy = new schema.constructor({ ...def, schema: passing })
    if (!effect) copy._zod.parse = (payload: unknown) => payload
    own = stepOf((value) => copy['~standard'].validate(value), !effect || effect.type === 'refinement')
  }
  const inner = def.innerType ?? def.schema ?? def.getter?.() ?? (kind === 'ZodBranded' && def.type)
  const keys = (kind === 'record' && !def.partial && keyType._zod.values) || []
  const shape = schema.shape ?? def.shape ?? def.items ?? Object.fromEntries([...keys].map((name) => [name, valueType]))
  return {
    kind,
    fields: Object.entries(shape).map(([name, one]) => fieldOf(name, one, !isCoerced(one))),
    rest:
      def.element ??
      schema.element ??
      valueType ??
      def.rest ??
      (/never/i.test(catchall?._def?.typeName ?? catchall?.def.type) ? undefined : catchall),
    key: keyType,
    isLoose: def.unknownKeys === 'passthrough',
    options: def.options,
    // A codec has a function between its two schemas.
    steps: def.transform
      ? []
      : effect?.type === 'preprocess'
        ? [own, inner]
        : [inner, def.in, def.out, def.left, def.right, own],
    literal: def.values ?? def.value,
  }
}

/** Whether a schema of Zod would convert a missing value, as to `false`, instead of replacing it. */
function isCoerced(schema: Internal): boolean {
  const def = schema?._zod?.def ?? schema?._def
  if (!def || /default|prefault|catch|optional/i.test(def.typeName ?? def.type)) return false
  return def.coerce || isCoerced(def.innerType ?? def.in ?? def.schema)
}

function ofValibot(schema: Internal): Internal {
  const { type: kind, pipe, options, getter } = schema
  if (pipe) {
    const actionOf = (action: Internal): Internal =>
      action['~run'] &&
      stepOf((value) => action['~run']({ typed: true, value }, {}), !action.type.endsWith('transform'))
    return { steps: pipe.map((one: Internal) => (one.kind === 'schema' ? one : actionOf(one))) }
  }
  return {
    kind,
    fields: Object.entries<Internal>(schema.entries ?? schema.items ?? {}).map(([name, one]) => ({
      ...fieldOf(name, one, one.default !== undefined || one.fallback !== undefined, one.default),
      isForNull: one.type.startsWith('null'),
    })),
    rest: schema.item ?? schema.value ?? schema.rest,
    key: kind === 'variant' ? undefined : schema.key,
    isLoose: kind.startsWith('loose'),
    options: /union|variant/.test(kind) ? options : undefined,
    // A lazy schema may depend on the value.
    steps: kind === 'intersect' ? options : [schema.wrapped, getter?.length === 0 && getter()],
    literal: schema.literal,
  }
}

function ofArkType({ kind, branches, resolution, inner, $ }: Internal): Internal {
  const { structure, morphs = [], predicate = [] } = inner
  const { sequence, index: [index] = [], props = [], undeclared } = structure ?? {}
  const { unknown } = $.intrinsic
  // Such items have no fixed positions.
  if (sequence?.postfix) return {}
  const items = sequence?.tuple.flatMap((one: Internal, key: number) =>
    one.kind === 'variadic' ? [] : { key, value: one.node },
  )
  return {
    kind: sequence ? 'array' : structure ? 'object' : kind,
    fields: [...props, ...(items ?? [])].map((one) =>
      fieldOf(String(one.key), one.value, one.default !== undefined, one.default),
    ),
    rest: sequence?.variadic ?? index?.value,
    key: index?.signature,
    isLoose: !undeclared,
    options: kind === 'union' ? branches : undefined,
    steps: [
      resolution,
      inner.in,
      ...morphs.map((one: Internal) => (one.kind ? one : stepOf(unknown.pipe(one)['~standard'].validate, false))),
      ...predicate.map((one: Internal) => stepOf(unknown.narrow(one.predicate)['~standard'].validate, true)),
    ],
    literal: inner.unit,
  }
}

function stepOf(validate: (value: unknown) => unknown, isCheck: boolean): Internal {
  return { '~standard': { validate }, isCheck }
}

function fieldOf(name: string, schema: Internal, mayHaveDefault: boolean, input?: unknown): Field {
  const make = (): unknown => outputOf(schema, typeof input === 'function' ? input() : input)
  return { name, schema, make: mayHaveDefault && make() !== undefined ? make : undefined }
}

/** Validates a value that need not be an input of the schema, and at which its functions may therefore throw. */
export function attempt(schema: Schema, value: unknown): SchemaResult<unknown> {
  try {
    return resultOf(schema, '', value)
  } catch (error) {
    return { issues: [{ message: messageOf(error) }] }
  }
}

/** The schema's output, or undefined if it refuses the value. */
export function outputOf(schema: Schema, value: unknown): unknown {
  const result = attempt(schema, value)
  return result.issues ? undefined : result.value
}

/** Leaves out the options of a union that have another literal, such as `kind: 'card'`, in one of the value's fields. */
export function optionsFor(options: readonly Schema[], value: Internal): Schema[] {
  const fits = (schema: Schema): boolean => {
    const { fields, options, steps } = formOf(schema)
    for (const field of fields.values())
      if (formOf(field.schema).values?.includes(value[field.name]) === false) return false
    return options ? options.some(fits) : steps.length === 0 || fits(steps[0])
  }
  return options.filter(fits)
}
