/** The limits of typed keyspaces. This file imports nothing, so that a bundler puts each value in the place of its name. */

export const nameCharsMax = 255

/** The maximum number of issues in one error message. */
export const issuesMax = 3
export const shownCharsMax = 80

export const defaultPageEntries = 100
/** The most records that a page with a filter reads, unless its limit is higher. */
export const filteredMax = 10_000
/** The most records that it reads in one step after its first. */
export const filteredPerStep = 1000
export const deletesPerBatch = 256
export const migratedPerBatch = 128

/** The engines' limit on a key. */
export const entryBytesMax: number = 8 * 1024 + 64
export const entriesPerRecordMax = 1000
export const fieldsMax = 16
/** How many records are compared with an index whose function has the same source text as before. */
export const sampledRecords = 32

/** How many parts of a schema are searched for defaults at a time. */
export const schemasMax = 500
/** How often a default must give the same value to count as a constant. */
export const defaultTrials = 32
/** 396 days, an hour, a minute, a second and a millisecond, so that every part of a time differs. */
export const laterMs = 34_218_061_001
/** Reading the clock this often takes more than a millisecond. */
export const clockReadsMax = 200_000
