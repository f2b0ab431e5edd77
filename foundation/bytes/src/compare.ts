/** Compares and copies byte ranges by offset, without allocating views. All keys sort in bytewise order. */

/** Negative, 0 or positive as `a[aStart, aEnd)` sorts before, with or after `b[bStart, bEnd)`. A prefix sorts first. */
export function compareBytes(
  a: Uint8Array,
  aStart: number,
  aEnd: number,
  b: Uint8Array,
  bStart: number,
  bEnd: number,
): number {
  const aBytes = aEnd - aStart
  const bBytes = bEnd - bStart
  const shared = aBytes < bBytes ? aBytes : bBytes
  for (let i = 0; i < shared; i++) {
    const difference = a[aStart + i] - b[bStart + i]
    if (difference !== 0) return difference
  }
  return aBytes - bBytes
}

/** Like `compareBytes`, for two whole keys. */
export function compareKeys(a: Uint8Array, b: Uint8Array): number {
  return compareBytes(a, 0, a.length, b, 0, b.length)
}

export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && compareKeys(a, b) === 0
}

/** How many leading bytes `a` and `b` share. */
export function sharedPrefixBytes(a: Uint8Array, b: Uint8Array): number {
  const most = Math.min(a.length, b.length)
  let shared = 0
  while (shared < most && a[shared] === b[shared]) shared++
  return shared
}

// Below these sizes, a byte loop is faster than calling `set` and than creating a view for it, respectively.
const callBytesMin = 16
const viewBytesMin = 48

/** A private copy of the first `end` bytes. `slice` is unsuitable, because on a Buffer it returns a view. */
export function ownBytes(bytes: Uint8Array, end: number = bytes.length): Uint8Array {
  return new Uint8Array(bytes.subarray(0, end))
}

/** Copies `source[start, end)` to `target` at `offset`. The two must not overlap. */
export function copyBytes(target: Uint8Array, offset: number, source: Uint8Array, start: number, end: number): void {
  const bytes = end - start
  if (bytes >= callBytesMin && bytes === source.length) {
    target.set(source, offset)
    return
  }
  if (bytes >= viewBytesMin) {
    target.set(new Uint8Array(source.buffer, source.byteOffset + start, bytes), offset)
    return
  }
  for (let from = start, to = offset; from < end; from++, to++) target[to] = source[from]
}

/** Above this size, `set` is as fast as copying eight bytes at a time. */
const shortCopyBytesMax = 512
/** Larger buffers are not cached, because the cached view would keep them alive. */
const viewedBytesMax = 1_048_576

/** The most recent source of `copyPiece`, and its cached view. */
let viewed: Uint8Array | undefined
let view: DataView = /* @__PURE__ */ new DataView(/* @__PURE__ */ new ArrayBuffer(0))

/**
 * Like `copyBytes`, but allocation-free when copying many small ranges from one source. `targetView` must cover all of
 * `target`. Keeps the last source's buffer alive if it is at most 1 MiB.
 */
export function copyPiece(
  target: Uint8Array,
  targetView: DataView,
  offset: number,
  source: Uint8Array,
  start: number,
  end: number,
): void {
  const bytes = end - start
  const isShort = bytes >= 8 && bytes <= shortCopyBytesMax && bytes !== source.length
  if (!isShort || (source !== viewed && !toView(source))) {
    copyBytes(target, offset, source, start, end)
    return
  }
  // The last eight bytes are copied separately, overlapping the previous ones if the length is not a multiple of eight.
  const last = bytes - 8
  for (let i = 0; i < last; i += 8) targetView.setBigInt64(offset + i, view.getBigInt64(start + i, true), true)
  targetView.setBigInt64(offset + last, view.getBigInt64(start + last, true), true)
}

/** Caches a view of a new source. Returns false if its buffer is too large. */
function toView(source: Uint8Array): boolean {
  const { buffer, byteOffset } = source
  if (buffer.byteLength > viewedBytesMax) return false
  viewed = source
  view = new DataView(buffer, byteOffset)
  return true
}

/** The smallest key that sorts after `key`. */
export function keyAfter(key: Uint8Array): Uint8Array {
  const next = new Uint8Array(key.length + 1)
  next.set(key)
  return next
}

/** The smallest key that sorts after every key with this prefix; undefined if there is none (all bytes 0xff). */
export function prefixEnd(prefix: Uint8Array): Uint8Array | undefined {
  let last = prefix.length - 1
  while (last >= 0 && prefix[last] === 0xff) last--
  if (last < 0) return undefined
  const end = ownBytes(prefix, last + 1)
  end[last] = end[last] + 1
  return end
}
