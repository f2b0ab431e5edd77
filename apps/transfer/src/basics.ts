/** The few parts that every command loads at its start. */

export * from './charset.ts'
export * from './errors.ts'
export * from './format.ts'
export * from './formats/encoding.ts'
