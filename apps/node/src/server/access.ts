/** Builds the access control settings and the user registry from the configuration. */

import { existsSync } from 'node:fs'
import { type AccessRegistry, accessConfig } from '@orbitkv/access'
import { type AccessSettings, createAccessRegistry } from '@orbitkv/redis'
import { accessSettings } from '../config/keys.ts'
import type { Configuration } from '../config/load.ts'
import { auditFile } from './audit-file.ts'
import type { WorkerContext } from './component.ts'
import { usersFile } from './users-file.ts'

/**
 * Creates the registry of users and their permissions. Get it with `worker.shared(accessRegistry)`, so that all
 * components of a worker use the same one.
 */
export function accessRegistry({ config, logger, index }: WorkerContext): AccessRegistry {
  const registry = createAccessRegistry(accessOf(config, { marks: true }))
  const auditPath = config.get('access.audit_file')
  if (auditPath !== '') registry.audit.write = auditFile(auditPath, logger.log)
  const warn = (): void => {
    const warning = passwordWarning(config, registry)
    if (warning !== undefined) logger.log('warn', warning)
  }
  if (index === 0) {
    const path = registry.file?.path
    if (path !== undefined && !existsSync(path))
      logger.log('warn', `the ACL file ${path} does not exist, so there is only the default user; ACL SAVE creates it`)
    warn()
    registry.users.subscribe((user) => user === registry.users.default && warn())
  }
  return registry
}

export function passwordWarning(config: Configuration, { isOpenToAll }: AccessRegistry): string | undefined {
  if (!isOpenToAll || config.get('redis.requirepass') === '') return undefined
  return 'redis.requirepass has no effect: the ACL file or a command gave the default user nopass, so clients need no password'
}

export function accessOf(config: Configuration, { marks = false } = {}): AccessSettings {
  const path = config.get('redis.acl_file')
  const directory = config.get('persistence.backend') === 'memory' ? undefined : config.get('persistence.mmap.data_dir')
  return {
    limits: accessConfig.parse(accessSettings(config.get)),
    password: config.get('redis.requirepass'),
    hasChannelsAtFirst: config.get('redis.acl_pubsub_default') === 'allchannels',
    ...(path === '' ? {} : { file: usersFile(path, { directory, marks }) }),
  }
}
