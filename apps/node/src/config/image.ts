/**
 * Settles the variables of the container image against the operator's file.
 *
 * The file's data directory wins, unless the image's already holds data or the file's has no volume. It is then reported
 * with its remedy. The image's addresses are defaults, so the file's always win.
 */

import { accessSync, constants, existsSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { dirname, isAbsolute, resolve } from 'node:path'
import { applyBackendDirectory } from './backend-keys.ts'
import type { ConfigFault, Configuration, EffectiveValue, Env } from './load.ts'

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

/** A command that reads the store builds a second index within the server's memory limit, and must be the one to die. */
export async function yieldMemoryToServer(): Promise<void> {
  if (isInImage(process.env)) await writeFile('/proc/self/oom_score_adj', '1000').catch(() => {})
}

/** Kubernetes sets `ORBIT_HTTP_PORT=tcp://…` for a service named orbit-http, which also hides the image's value. */
export function withoutPortLinks(env: Env): Env {
  let kept = env
  for (const [name, value = ''] of Object.entries(env)) {
    const isLink = name.endsWith('_PORT') && value.includes('://') && name.replace(/PORT$/, 'SERVICE_HOST') in env
    if (isLink) kept = { ...kept, [name]: isInImage(env) ? addresses[name] : undefined }
  }
  return kept
}

/** The file that names the directory that the server has used instead of the image's. Spec: docs/formats/image-path-v1.md */
const pointerPath = (env: Env): string => `${env.ORBIT_IMAGE_DATA_DIR}.path`

/** Without this record, a command that lacks the server's --config would create a store that wins at the next start. */
export async function recordDataDirectory(config: Configuration, env: Env): Promise<void> {
  if (!isFromImage('ORBIT_DATA_DIR', env) || config.effective(dataKey).origin.kind !== 'file') return
  // Where this fails, no command can create a store either.
  await writeFile(pointerPath(env), resolve(config.get(dataKey))).catch(() => {})
}

function followRecord(used: EffectiveValue, env: Env): EffectiveValue {
  if (!isFromImage(used.origin.label, env) || !existsSync(pointerPath(env))) return used
  const value = readFileSync(pointerPath(env), 'utf8')
  return holdsData(value) && !holdsData(String(used.value)) ? { ...used, value } : used
}

/** A new store in the image's directory would stay in use even after the recorded directory's volume is back. */
export function missingVolumeFault(values: ReadonlyMap<string, EffectiveValue>, env: Env): ConfigFault | undefined {
  const used = values.get(dataKey)!
  const label = pointerPath(env)
  if (!isFromImage(used.origin.label, env) || !existsSync(label) || holdsData(String(used.value))) return undefined
  const value = readFileSync(label, 'utf8')
  if (!isAbsolute(value) || !lacksVolume(value, String(used.value))) return undefined
  const fault = `the store was last in this directory; mount its volume, or delete ${label} to start empty`
  return { key: dataKey, value, origin: { kind: 'file', label }, fault }
}

/** Changes `values`. `ofFile` holds them as they were before any variable or flag was read. */
export function settleImageDefaults(
  values: Map<string, EffectiveValue>,
  ofFile: Map<string, EffectiveValue>,
  { env, folder }: { readonly env: Env; readonly folder: string },
): void {
  ofFile.set('persistence.backend', values.get('persistence.backend') as EffectiveValue)
  applyBackendDirectory(ofFile)
  if (ofFile.get(dataKey)?.origin.kind !== 'file') values.set(dataKey, followRecord(values.get(dataKey)!, env))
  for (const [path, used] of values) {
    const wanted = ofFile.get(path)
    const variable = used.origin.label
    if (wanted?.origin.kind !== 'file' || wanted.value === used.value || !isFromImage(variable, env)) continue
    const overrule = (reason: string, remedy: string): void => {
      values.set(path, { ...used, overruled: { origin: wanted.origin, reason, remedy } })
    }
    const [kept, asked] = [used, wanted].map(({ value }) => resolve(folder, String(value)))
    if (path !== dataKey) values.set(path, wanted)
    else if (kept !== asked && holdsData(kept)) {
      const remedy =
        holdsData(asked) && asked !== dirname(kept)
          ? `keep both volumes, because ${asked} holds data too; to use that data instead, set ${variable}=${asked}`
          : `keep its volume, or stop the container and move all its files into a volume that is mounted for ${asked}`
      overrule(`the image's directory ${kept} holds the store, and stays in use`, remedy)
    } else if (lacksVolume(asked, kept)) {
      overrule(`no volume is mounted for ${asked}, so the store is in ${kept}`, `keep the volume of ${kept}`)
    } else values.set(path, wanted)
  }
}

/** An unreadable directory may hold data. */
function holdsData(path: string): boolean {
  try {
    return readdirSync(path).some((name) => name !== 'lost+found')
  } catch {
    return existsSync(path)
  }
}

const nearestExisting = (path: string): string => (existsSync(path) ? path : nearestExisting(dirname(path)))
const isOnVolume = (path: string): boolean => statSync(nearestExisting(path)).dev !== statSync('/').dev

/** Whether `asked` is in the container's own file system, and is less durable than `kept` or cannot be created. */
function lacksVolume(asked: string, kept: string): boolean {
  if (isOnVolume(asked)) return false
  try {
    accessSync(nearestExisting(asked), constants.W_OK)
    return isOnVolume(kept)
  } catch {
    return true
  }
}
