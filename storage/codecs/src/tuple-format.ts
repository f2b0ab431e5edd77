/** The type codes and limits of tuples. tuple.ts describes their bytes. */

export const end = 0x00
export const ofNull = 0x10
export const ofFalse = 0x11
export const ofTrue = 0x12
export const number = 0x20
export const negative = 0x30
export const positive = 0x31
export const text = 0x40
export const bytes = 0x50
export const tuple = 0x60
/** It follows a zero that does not end its text or bytes. */
export const escape = 0xff

export const bigintBytesMax = 255
/** The maximum nesting depth. Anything deeper is a mistake, such as a circular reference. */
export const depthMax = 64
