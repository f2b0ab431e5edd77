/** Makes a disk that replaces some methods of another, and has all its other members, optional ones included. */

import type { Disk } from './disk.ts'

export function overrideDisk<Base extends Disk>(disk: Base, overrides: Partial<Base> | Partial<Disk>): Base {
  return new Proxy(disk, {
    get(_, name) {
      const member: unknown = Reflect.get(Object.hasOwn(overrides, name) ? overrides : disk, name)
      return typeof member === 'function' ? member.bind(disk) : member
    },
    set: (_, name, value) => Reflect.set(Object.hasOwn(overrides, name) ? overrides : disk, name, value),
  })
}
