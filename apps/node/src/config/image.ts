/**
 * Settles the variables of the container image against the operator's file.
 *
 * The file's data directory wins, unless the image's already holds data or the file's has no volume. The image's addresses
 * win, because the container's published ports lead to them. A value of the file that loses is reported with its remedy.
 */

import { accessSync, constants, existsSync, readdirSync, statSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { applyBackendDirectory } from './backend-keys.ts'
import type { EffectiveValue, Env } from './load.ts'

const dataKey = 'persistence.mmap.data_dir'
/** The variables of deploy/Dockerfile, apart from the data directory. */
const addresses: Env = {
  ORBIT_REDIS_HOST: '0.0.0.0',
  ORBIT_HTTP_PORT: '8080',
  ORBIT_MONITORING_METRICS_ENDPOINT: '0.0.0.0:9090',
}

export const isInImage = (env: Env): boolean => Boolean(env.ORBIT_IMAGE_DATA_DIR)

/** Whether this variable still has the value that the image gives it. */
export function isFromImage(variable: string, env: Env): boolean {
  const own = variable === 'ORBIT_DATA_DIR' ? env.ORBIT_IMAGE_DATA_DIR : addresses[variable]
  return isInImage(env) && own !== undefined && env[variable] === own
}

/** Changes `values`. `ofFile` holds them as they were before any variable or flag was read. */
export function settleImageDefaults(
  values: Map<string, EffectiveValue>,
  ofFile: Map<string, EffectiveValue>,
  { env, folder }: { readonly env: Env; readonly folder: string },
): void {
  ofFile.set('persistence.backend', values.get('persistence.backend') as EffectiveValue)
  applyBackendDirectory(ofFile)
  for (const [path, used] of values) {
    const wanted = ofFile.get(path)
    const variable = used.origin.label
    if (wanted?.origin.kind !== 'file' || wanted.value === used.value || !isFromImage(variable, env)) continue
    const overrule = (reason: string, remedy: string): void => {
      values.set(path, { ...used, overruled: { origin: wanted.origin, reason, remedy } })
    }
    const [kept, asked] = [used, wanted].map(({ value }) => resolve(folder, String(value)))
    if (path !== dataKey) {
      overrule(
        `the image sets ${variable}=${used.value}`,
        `to use the file's value, set ${variable} to an empty string`,
      )
    } else if (kept !== asked && existsSync(kept) && readdirSync(kept).length > 0) {
      const remedy = `keep that volume, or stop the container and move the directory to ${asked} before you remove it`
      overrule(`the image's directory ${kept} holds the store, and stays in use`, remedy)
    } else if (lacksVolume(asked)) {
      overrule(`no volume is mounted for ${asked}, so the store is in ${kept}`, `keep the volume of ${kept}`)
    } else values.set(path, wanted)
  }
}

/** Whether the path is in the container's own file system, where this user cannot create it. */
function lacksVolume(path: string): boolean {
  if (!existsSync(path)) return lacksVolume(dirname(path))
  try {
    accessSync(path, constants.W_OK)
    return false
  } catch {
    return statSync(path).dev === statSync('/').dev
  }
}
