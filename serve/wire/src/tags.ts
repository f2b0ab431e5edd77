/** The tags of the results in a packed reply. */

export const absent = 1
export const entry = 2
export const written = 3
export const deleted = 4
export const error = 5
export const outcome = 6
export const page = 7
export const snapshot = 8
