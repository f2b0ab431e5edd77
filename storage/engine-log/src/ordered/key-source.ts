/** The interface through which an ordered index reads keys from the log, by location. */

export interface KeySource {
  /** Returns the key of the record at a location, as `bytes[keyStart, keyStart + keyBytes)`. */
  keyAt(segment: number, offset8: number): { bytes: Uint8Array; keyStart: number; keyBytes: number }
  /** Compares the key at a location with `key[start, end)`. */
  compareKeyAt(segment: number, offset8: number, key: Uint8Array, start: number, end: number): number
}
