/** Makes a disk that replaces some methods of another, and has all its other members, optional ones included. */

import type { Disk } from './disk.ts'

export function overrideDisk(disk: Disk, overrides: Partial<Disk>): Disk {
  return new Proxy(disk, {
    get(_, name) {
      const member: unknown = Reflect.get(Object.hasOwn(overrides, name) ? overrides : disk, name)
      return typeof member === 'function' ? member.bind(disk) : member
    },
  })
}
