/** A setting of the form HOST:PORT. */

import { assert, type Setting } from '@orbitkv/base'

const form = /^(?:(?<host>[^:\s[\]]+|\[[0-9a-fA-F:.]+\])?:)?(?<port>\d{1,5})$/

/** Creates a HOST:PORT setting. A port without a host means loopback. */
export function endpointSetting(fallback: string, why: string): Setting<string> {
  return {
    kind: 'text',
    default: fallback,
    why,
    parse(raw) {
      const match = form.exec(String(raw))
      if (match === null || Number(match.groups?.port) > 65_535) return { fault: 'must be HOST:PORT, or a port' }
      const { host, port } = endpointOf(String(raw))
      return { value: `${host.includes(':') ? `[${host}]` : host}:${port}` }
    },
  }
}

export function endpointOf(text: string): { readonly host: string; readonly port: number } {
  const groups = form.exec(text)?.groups
  assert(groups !== undefined, 'the endpoint setting was validated')
  return { host: groups.host?.replaceAll(/[[\]]/g, '') ?? '127.0.0.1', port: Number(groups.port) }
}
