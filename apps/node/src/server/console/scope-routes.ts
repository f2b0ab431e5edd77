/** The routes from which the console learns what a user can see: which pages, and which partitions of keyspaces. */

import { partitionedCodec, partitionedTuple } from '@orbitkv/codecs'
import { type ApiRequest, type Route, route } from '@orbitkv/http'
import { accessKeyOf, KvSession } from '@orbitkv/kv'
import * as v from 'valibot'
import type { WorkerContext } from '../component.ts'

const commands = ['info', 'orbit.range', 'client|list', 'slowlog|get']

export function scopeRoutes({ router }: WorkerContext): Route[] {
  return [
    route({
      method: 'GET',
      path: '/v1/scope',
      name: 'consoleScope',
      summary: "List the console's commands that the caller may run, and the beginnings of the keys that it may read",
      reply: v.object({ commands: v.array(v.string()), prefixes: v.array(v.string()) }),
      handle({ caller }) {
        const prefixes = patternsOf(caller).map((pattern) => pattern.split(/[*?[\\]/)[0])
        return { json: { commands: commands.filter((name) => caller.mayRunWithoutKey(name)), prefixes } }
      },
    }),
    route({
      method: 'GET',
      path: '/v1/partitions',
      name: 'consolePartitions',
      summary: 'List the keyspaces of which the caller may read only some partitions, with those partitions',
      reply: v.object({ keyspaces: v.array(v.object({ name: v.string(), partitions: v.array(v.string()) })) }),
      async handle({ caller }) {
        const named = new Set(patternsOf(caller).flatMap((pattern) => /\{@([\w-]+)\?\}\*$/.exec(pattern)?.[1] ?? []))
        const all = named.size === 0 ? [] : await new KvSession(router, {}).keyspaces()
        const keyspaces = all.flatMap(({ name, keyCodec, valueCodec, indexes }) => {
          const mayList = (...start: string[]): boolean =>
            caller.mayRead(
              'orbit.range',
              accessKeyOf({ name, keyCodec }, partitionedTuple.encode(start) as Uint8Array),
              true,
            )
          const partitions = keyCodec === partitionedCodec && !mayList() ? [...named].filter((one) => mayList(one)) : []
          // Counts, and the state of a build, tell of the records of other partitions.
          const local = indexes
            .filter(({ global, isBuilt }) => isBuilt && !global)
            .map(({ scanned: _, ...index }) => index)
          return partitions.length === 0 ? [] : { name, keyCodec, valueCodec, indexes: local, partitions }
        })
        return { json: { keyspaces } }
      },
    }),
  ]
}

/** The holder of a token is not its user, and learns nothing of that user's rules. */
function patternsOf({ user, hasToken }: ApiRequest['caller']): string[] {
  const rules = hasToken ? [] : user.selectors.flatMap(({ keysText }) => keysText.split(' '))
  return rules.flatMap((rule) => /^(?:%R)?~(.*)/s.exec(rule)?.[1] ?? [])
}
