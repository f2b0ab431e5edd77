/**
 * The limits that the remote client also checks. Importing limits.ts would put all of them into a browser's bundle, so
 * they are repeated here, and the compiler checks that they agree.
 */

import type { actorLimits } from './limits.ts'

export const nameBytesMax: typeof actorLimits.nameBytesMax = 512
export const valueBytesMax: typeof actorLimits.valueBytesMax = 1_000_000
export const valueDepthMax: typeof actorLimits.valueDepthMax = 60
export const typeNamePattern = /^[A-Za-z][\w.-]{0,63}$/
