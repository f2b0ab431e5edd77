/** Lives whose backup target has an owner. Other clusters, wrong keys, wrong clocks and damage must cost no acknowledged write. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import { intrusions } from './intruders.ts'
import { simulateOwnedLife } from './simulate.ts'

Error.stackTraceLimit = 0

for (const name of Object.keys(intrusions)) {
  test(`a plain restore has the owner's writes after the step: ${name}`, async () => {
    const { failure, story } = await simulateOwnedLife(1, [name, 'restore'])
    if (failure !== undefined) assert.fail(`${story.join('\n')}\n${failure.message}`)
  })
}

for (const seed of seedsFor('life with an owner', { kept: [50057], fresh: 1 })) {
  test(`the target follows its owner through ten steps, seed ${seed}`, async () => {
    const { failure, story } = await simulateOwnedLife(seed)
    if (failure !== undefined) assert.fail(`${story.join('\n')}\n${failure.message}`)
  })
}
