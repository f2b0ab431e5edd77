/** Validates object keys, allowing only names that every service and file system accepts. */

import { objectsErrors } from './errors.ts'

const keyBytesMax = 512

/** Throws `objects.bad_key` if the key is too long or has an invalid segment. */
export function checkKey(key: string): void {
  const names = key.split('/')
  const wrong = names.find((name) => !/^[A-Za-z0-9_][A-Za-z0-9._-]*$/.test(name))
  if (wrong !== undefined) {
    throw objectsErrors.bad_key({
      key,
      problem: `'${wrong}' may contain only letters, digits, dots, dashes and underscores`,
    })
  }
  if (key.length > keyBytesMax) throw objectsErrors.bad_key({ key, problem: `it has more than ${keyBytesMax} bytes` })
}
