/** Bytes: comparing, copying, checksums, layouts, text and numbers in typed arrays. */

export {
  compareBytes,
  compareKeys,
  copyBytes,
  copyPiece,
  equalBytes,
  keyAfter,
  ownBytes,
  prefixEnd,
  sharedPrefixBytes,
} from './compare.ts'
export { crc32c, crc32cMany } from './crc32c.ts'
export { compileGlob, type Glob } from './glob.ts'
export {
  copiedBytesMax,
  discardPages,
  freeBuffer,
  grown,
  largeBuffer,
  largeBufferPlacement,
  mappedBuffer,
  placeLargeBuffers,
  takePages,
} from './large.ts'
export { layout, raw, u8, u16, u32, u64 } from './layout.ts'
export { decodeText, encodeText, encodeTextInto, utf8BytesPerCharMax } from './text.ts'
export { align8, readUint64, writeUint64 } from './words.ts'
