/**
 * Masks and unmasks WebSocket frames (RFC 6455, section 5.3) a word at a time. Without an addon that needs an install
 * script, `ws` does that a byte at a time, which takes a third of the CPU time of concurrent puts.
 *
 * A key is held as the little-endian word of its four bytes, rotated so that its lowest byte masks the next byte of the payload.
 */

const finalBinaryFrame = 0x82
const maskBit = 0x80
/** A length field with one of these values says that the length follows, in 2 or 8 bytes. */
const lengthIn16Bits = 126
const lengthIn64Bits = 127
const keyBytes = 4
/** Shorter spans do not repay the view that reads their words. */
const wordwiseBytesMin = 64

/** A client's binary message as one frame. `allocate` need not clear its bytes. */
export function maskedFrame(message: Uint8Array, key: number, allocate: (bytes: number) => Uint8Array): Uint8Array {
  const frame = frameOf(message, keyBytes, allocate)
  const start = frame.length - message.length
  frame[1] |= maskBit
  for (let at = 0; at < keyBytes; at++) frame[start - keyBytes + at] = key >>> (8 * at)
  applyMask(frame, start, frame.length, key)
  return frame
}

/** A server's binary message as one frame. */
export function plainFrame(message: Uint8Array, allocate: (bytes: number) => Uint8Array): Uint8Array {
  return frameOf(message, 0, allocate)
}

function frameOf(message: Uint8Array, keyRoomBytes: number, allocate: (bytes: number) => Uint8Array): Uint8Array {
  const { length } = message
  const lengthBytes = length < lengthIn16Bits ? 0 : length < 2 ** 16 ? 2 : 8
  const start = 2 + lengthBytes + keyRoomBytes
  const frame = allocate(start + length)
  frame[0] = finalBinaryFrame
  frame[1] = lengthBytes === 0 ? length : lengthBytes === 2 ? lengthIn16Bits : lengthIn64Bits
  for (let at = 1 + lengthBytes, rest = length; at > 1; at--, rest = Math.floor(rest / 256)) frame[at] = rest % 256
  frame.set(message, start)
  return frame
}

/**
 * Unmasks a client's stream in place, and sets each frame's key to zero. The stream then means the same, and `ws` skips
 * such a key. It still checks every frame: this class only follows their lengths.
 */
export class Unmasker {
  /** How many bytes of the present frame's header have passed. */
  #headerAt = 0
  #keyStart = 0
  #headerBytes = 0
  #payloadLeft = 0
  #key = 0

  /** Call it with every chunk of the stream, in order. */
  unmask(chunk: Uint8Array): void {
    for (let at = 0; at < chunk.length; ) {
      if (this.#headerAt > 0 || this.#payloadLeft === 0) chunk[at] = this.#readHeader(chunk[at++])
      else {
        const end = Math.min(chunk.length, at + this.#payloadLeft)
        if (this.#key !== 0) this.#key = applyMask(chunk, at, end, this.#key)
        this.#payloadLeft -= end - at
        at = end
      }
    }
  }

  /** Returns the byte that takes this one's place. */
  #readHeader(byte: number): number {
    const at = this.#headerAt++
    if (at === 0) return byte
    if (at === 1) {
      const length = byte & ~maskBit
      this.#keyStart = length === lengthIn64Bits ? 10 : length === lengthIn16Bits ? 4 : 2
      this.#headerBytes = this.#keyStart + (byte & maskBit ? keyBytes : 0)
      this.#payloadLeft = length < lengthIn16Bits ? length : 0
      this.#key = 0
    } else if (at < this.#keyStart) this.#payloadLeft = this.#payloadLeft * 256 + byte
    else this.#key |= byte << (8 * (at - this.#keyStart))
    if (this.#headerAt === this.#headerBytes) this.#headerAt = 0
    return at < this.#keyStart ? byte : 0
  }
}

/** Returns the key for the byte at `end`. */
function applyMask(bytes: Uint8Array, start: number, end: number, key: number): number {
  let at = start
  if (end - start >= wordwiseBytesMin) {
    const view = new DataView(bytes.buffer, bytes.byteOffset, end)
    for (; at + 16 <= end; at += 16) {
      view.setInt32(at, view.getInt32(at, true) ^ key, true)
      view.setInt32(at + 4, view.getInt32(at + 4, true) ^ key, true)
      view.setInt32(at + 8, view.getInt32(at + 8, true) ^ key, true)
      view.setInt32(at + 12, view.getInt32(at + 12, true) ^ key, true)
    }
  }
  for (; at < end; at++) {
    bytes[at] ^= key
    key = (key >>> 8) | (key << 24)
  }
  return key
}
