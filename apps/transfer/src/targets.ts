/** What a command reads and writes: a data directory, or a server over the Redis protocol. */

export { refusalOf } from './limits.ts'
export * from './targets/folder.ts'
export * from './targets/resp.ts'
export * from './targets/server.ts'
export * from './targets/server-link.ts'
export * from './targets/target.ts'
