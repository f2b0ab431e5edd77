/**
 * The random source of Node programs. Loading Web Crypto is a twentieth of a short program's time, and opening a store
 * needs only a few numbers. On Linux those come from the kernel. Web Crypto supplies the rest, or all if that fails.
 */

import { closeSync, openSync, readSync } from 'node:fs'
import { type RandomUint32, realRandomUint32 as webRandomUint32 } from './randomness.ts'

const kernelNumberCount = 64
let fromKernel: number[] | undefined

export const realRandomUint32: RandomUint32 = () => {
  fromKernel ??= process.platform === 'linux' ? readKernelNumbers() : []
  return fromKernel.pop() ?? webRandomUint32()
}

function readKernelNumbers(): number[] {
  const numbers = new Uint32Array(kernelNumberCount)
  let fd: number | undefined
  try {
    fd = openSync('/dev/urandom', 'r')
    return readSync(fd, numbers) === numbers.byteLength ? [...numbers] : []
  } catch {
    // A sandbox may hide the device, or no descriptor may be free.
    return []
  } finally {
    if (fd !== undefined) closeSync(fd)
  }
}
