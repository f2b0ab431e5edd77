/** Settings for login throttling, for the limits of each user and address, and for the records of requests. */

import { config, count, duration, flag, hour, type Values } from '@orbitkv/base'

const perSecondMax = 1_000_000_000_000

function perSecond(why: string) {
  return count({
    default: 0,
    min: 0,
    max: perSecondMax,
    why: `${why}; 0: no limit`,
  })
}

export const accessConfig = config({
  loginFailuresMax: count({
    default: 10,
    min: 0,
    max: 1_000_000,
    why: 'consecutive failed logins before an address must wait (ten times as many for a user); 0: off',
  }),
  loginDelayMs: duration({
    default: 1000,
    min: 1,
    max: hour,
    why: 'first wait after failed logins; doubles with each failure',
  }),
  loginLockoutMs: duration({
    default: 900_000,
    min: 1,
    max: 24 * hour,
    why: 'longest wait, and the time after which failures are forgotten',
  }),
  deniedEntriesMax: count({
    default: 128,
    min: 0,
    max: 100_000,
    why: 'entries kept in ACL LOG',
  }),
  userConnectionsMax: count({
    default: 0,
    min: 0,
    max: 1_000_000,
    why: 'connections of one user to a node, over all protocols; users who may run CLIENT KILL are exempt; 0: no limit',
  }),
  slowRequestMs: duration({
    default: 100,
    min: 0,
    max: hour,
    why: 'requests of any protocol that take this long go to the log that `orbit slow` shows',
  }),
  auditDeletes: flag({ default: false, why: 'whether the audit file also records who deletes which keys' }),
  userCommandsPerSecondMax: perSecond('commands per second for one user'),
  userBytesPerSecondMax: perSecond('request and reply bytes per second for one user'),
  addressCommandsPerSecondMax: perSecond('commands per second from one address'),
  addressBytesPerSecondMax: perSecond('request and reply bytes per second for one address'),
})

export type AccessLimits = Values<typeof accessConfig.settings>
