/** The logic of typed keyspaces that needs no store. The client imports typed-rules.ts instead, and loads merges later. */

import { optionNames as commonOptionNames } from '../options.ts'
import { writeOptionNames } from '../write-options.ts'

export { storeErrors as argumentErrors } from '../errors.ts'
export { sumOf } from './counters.ts'
export { merged } from './merged.ts'
export * from './typed-rules.ts'

export const optionNames: typeof commonOptionNames & typeof writeOptionNames = {
  ...commonOptionNames,
  ...writeOptionNames,
}
