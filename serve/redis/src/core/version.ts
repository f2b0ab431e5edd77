/**
 * The version of Redis whose commands we follow. Clients decide by it what they may send, so it stands in HELLO and
 * INFO; our own stands beside it in INFO as `orbitkv_version`.
 */
export const redisVersion = '7.0.15'

/** The same as scripts compare it: a byte for each part. */
export const redisVersionNumber = redisVersion.split('.').reduce((number, part) => number * 256 + Number(part), 0)
