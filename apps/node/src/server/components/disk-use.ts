/** The services that survey a shard's disk use. console/disk-route.ts calls them. */

import { etcdShard, routingErrors } from '@orbitkv/routing'
import type { Service, Shard } from '@orbitkv/shard'
import type { Component, WorkerContext } from '../component.ts'
import { Survey, type SurveyRequest } from '../disk-use/survey.ts'

const surveysMax = 4

export function serviceOf(shard: number): string {
  return shard === etcdShard ? 'etcd-disk-use' : 'disk-use'
}

export function start({ host }: WorkerContext): Component {
  host.register({ name: serviceOf(0), start: startService })
  host.register({ name: serviceOf(etcdShard), shard: etcdShard, start: startService })
  return {}
}

function startService(shard: Shard): Service<SurveyRequest> {
  const running = new Set<Survey>()
  return {
    call(request) {
      if (running.size === surveysMax) throw routingErrors.overloaded({ max: surveysMax })
      const survey = new Survey(shard, request)
      running.add(survey)
      return survey.run().finally(() => running.delete(survey))
    },
    drain() {
      for (const survey of running) survey.isCancelled = true
    },
  }
}
