/** Tables of fixed-size typed records: the typed API, and the row layer for services. */

export { formatUnits, parseUnits, scaleMax, tooLarge, tooPrecise } from './decimal.ts'
export {
  defineTable,
  type FieldName,
  type Fields,
  type IndexDefinition,
  type RecordOf,
  type TableDefinition,
  type TableOptions,
} from './definition.ts'
export { recordsErrors } from './errors.ts'
export {
  type DecimalField,
  decimal,
  type EnumField,
  enumOf,
  type Field,
  type TextField,
  text,
  type U16Field,
  type U32Field,
  type U48Field,
  type U53Field,
  type U64Field,
  u16,
  u32,
  u48,
  u53,
  u64,
} from './fields.ts'
export type { TableMemory } from './hash-table.ts'
export { IntegerList } from './integer-list.ts'
export type { Group, Query, QueryOptions, RunOptions, Snapshot } from './query.ts'
export { type Definitions, openRecords, type Records, type Tables } from './records.ts'
export { SortedList } from './sorted-list.ts'
export { SplitTable } from './split-table.ts'
export type { Table } from './table.ts'
export type { View } from './views.ts'
export { WriteBatch } from './write-batch.ts'
