/** The simulation of a plan uses the plan's figures, is repeatable, and reports plans that it cannot simulate. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { planOf, preset, smallest } from '../presets-suite.ts'
import { copySeconds, monthSeconds } from '../simulation/model.ts'
import { forecastOf, forecastSection } from './forecast.ts'
import { growthOf } from './growth.ts'

const close = (a: number, b: number) => assert.ok(Math.abs(a - b) <= 1e-9 * Math.abs(b), `${a} and ${b}`)

const options = { seed: 3, target: 0.9999 }

test('the simulated cluster matches the plan', () => {
  const { forecast } = forecastOf(planOf([preset('kv-100b-ops')]), options)
  assert.ok(forecast !== undefined)
  const { nodeCount, partitionCount, replicationFactor, bytesPerNode } = forecast.model
  assert.deepEqual([nodeCount, partitionCount, replicationFactor, bytesPerNode], [100, 4096, 3, 367.5e9])
  const section = forecastSection(forecast)
  assert.match(section.rows[0]?.join(' ') ?? '', /a read of any key 99\.99\d*% .* 99\.99% holds/)
})

test('the same seed gives the same forecast', () => {
  const plan = planOf([smallest])
  assert.deepEqual(forecastOf(plan, options), forecastOf(plan, options))
})

test('a higher failure rate misses the availability target', () => {
  const often = { 'node.failures_per_month': 20, 'recovery.failover_seconds': 3600, 'simulation.days': 30 }
  const { forecast } = forecastOf(planOf([smallest], often), options)
  assert.equal(forecast?.partition.read.verdict, 'fails')
})

test('the simulation uses the growth, upgrades, quorums, placement and period of the plan', () => {
  const wide = { 'data.keys': 1e11, 'growth.keys_per_day': 1e11 / 365 }
  const service = {
    'storage.replicas': 5,
    'consistency.read_copies': 2,
    'consistency.write_copies': 4,
    'placement.scatter_width': 8,
    'upgrades.per_year': 12,
    'upgrades.nodes_at_once': 3,
    'simulation.days': 730,
  }
  const plan = planOf([smallest], { ...wide, ...service })
  const { forecast, faults } = forecastOf(plan, options)
  assert.deepEqual(faults, [])
  assert.ok(forecast !== undefined)
  const { model, nodeCountLast } = forecast
  assert.deepEqual(
    [model.readQuorum, model.writeQuorum, model.placement, model.scatterWidthNodes, model.upgradesPerYear],
    [2, 4, 'copysets', 8, 12],
  )
  assert.deepEqual([model.upgradeNodesAtOnce, model.horizonDays], [3, 730])
  const later = growthOf(plan, 2).at(-1)?.values.get('nodes.needed') as number
  assert.ok(later > 2 * model.nodeCount)
  // Nodes join monthly, so the simulation's final count can be up to a month of growth below the plan's.
  assert.ok(nodeCountLast > 0.9 * later && nodeCountLast <= later, `${nodeCountLast} of ${later}`)
  // The failure rate per second must match, although a month is 30 days in the plan and a twelfth of a year here.
  close(
    model.nodeFailuresPerMonth / monthSeconds,
    (plan.values.get('node.failures_per_month') as number) / (30 * 86_400),
  )
})

test('with a fixed node count, nodes fill up instead of growing in number', () => {
  const plan = planOf([smallest], { 'node.count': 10, 'growth.keys_per_day': 1e6 })
  const { forecast } = forecastOf(plan, options)
  assert.equal(forecast?.model.nodeGrowthPerYear, 0)
  assert.equal(forecast?.nodeCountLast, 10)
  assert.ok((forecast?.model.bytesPerNode ?? 0) > (plan.values.get('storage.per_node_bytes') as number))
})

test('the plan and the simulation agree on the re-replication time', () => {
  for (const scatter of [0, 2, 8, 12]) {
    const plan = planOf([smallest], { 'node.count': 20, 'placement.scatter_width': scatter })
    const { forecast } = forecastOf(plan, options)
    assert.ok(forecast !== undefined)
    close(plan.values.get('recovery.rereplication_seconds') as number, copySeconds(forecast.model, 20))
  }
})

test('the report states the independence assumption', () => {
  const { forecast } = forecastOf(planOf([smallest]), options)
  assert.ok(forecast !== undefined)
  const { title, notes } = forecastSection(forecast)
  assert.equal(title, 'Availability and data loss over 365 days')
  assert.ok(notes?.some((note) => /independently; a rack, zone, region or power/.test(note)))
})

test('a cluster too large to simulate is rejected with the offending input', () => {
  const { forecast, faults } = forecastOf(planOf([smallest], { 'node.count': 1e6 }), options)
  assert.equal(forecast, undefined)
  assert.ok(faults.some(({ field, fault }) => field === 'nodes.chosen' && /must be/.test(fault)))
})
