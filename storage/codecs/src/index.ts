/** Codecs convert values to bytes and back. Key codecs preserve the order of their values. */

export { type Codec, isBuiltIn, partitionedCodec } from './codec.ts'
export { encodeExactly, isRestored } from './exact.ts'
export { isolated } from './isolated.ts'
export { float64, i32, u32, u64, u64Big } from './numbers.ts'
export { partitionBytesOf } from './partitions.ts'
export { fromReadable, fromTagged, fromTyped, toReadable, toTagged, toTyped } from './readable.ts'
export { codecsOf, type KeyspaceCodecs, type RecordedCodecs } from './recorded.ts'
export { structured } from './structured.ts'
export { bytes, type Json, json, jsonOf, type MessagePack, msgpack, typeOf, utf8 } from './text.ts'
export { decodeTuple, encodeTuple, partitionedTuple, type TupleElement, tuple, tuplesEnd } from './tuple.ts'
