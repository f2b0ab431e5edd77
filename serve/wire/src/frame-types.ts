/** The types of the frames in frames.ts. */

export const request = 1
export const reply = 2
export const event = 3
export const credit = 4
export const cancel = 5
export const ping = 6
export const pong = 7
export const part = 8
export const operations = 9
export const results = 10
