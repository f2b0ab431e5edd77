/** Fits the keys of an imported file to the key codec of its keyspace. */

import { messageOf } from '@orbitkv/base'
import { decodeText } from '@orbitkv/bytes'
import { float64, i32, json, structured, tuple, u32, u64, u64Big, utf8 } from 'orbitkv'

const numbers = [u32, i32, u64, float64]
const codecs = [...numbers, u64Big, utf8, json, structured(), tuple()]

/**
 * Returns the key to store, or why the keyspace cannot have it. The key is the text of a file's columns unless it
 * `isEncoded`, as in an export. A program's own codec is unknown here, so its keys are taken as they are.
 */
export function fitKey(codecName: string, key: Uint8Array, isEncoded: boolean): Uint8Array | string {
  try {
    const encoded = (isEncoded ? undefined : encodeNumber(codecName, decodeText(key))) ?? key
    if (!isEncoded && (codecName === 'tuple' || codecName === 'msgpack'))
      throw new Error('only an export has such keys, so write other records from a program')
    codecs.find(({ name }) => name === codecName)?.decode(encoded, 0, encoded.length)
    return encoded
  } catch (error) {
    const hint = isEncoded ? '; if the file is not an export, add --key key --value value' : ''
    return `the key does not fit the key codec ${codecName}: ${messageOf(error)}${hint}`
  }
}

function encodeNumber(codecName: string, text: string): Uint8Array | undefined {
  const codec = numbers.find(({ name }) => name === codecName)
  if (codec === undefined && codecName !== u64Big.name) return undefined
  if (!(codec === float64 ? /^[-+]?(\d+(\.\d*)?|\.\d+)(e[-+]?\d+)?$/i : /^[-+]?\d{1,100}(\.0+)?$/).test(text))
    throw new Error(`${JSON.stringify(text.slice(0, 60))} is not ${codec === float64 ? 'a number' : 'an integer'}`)
  return (codec?.encode(Number(text)) ?? u64Big.encode(BigInt(text.split('.')[0]))) as Uint8Array
}
