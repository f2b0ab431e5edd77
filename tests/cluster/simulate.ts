/**
 * Runs the drills and simulated seeds, and stops at the first failure.
 *
 *   npm run test:simulation -- [--first 1] [--seeds 5000] [--trace] [--break RULE] [--transactions | --sickness | --mixed | --redis | --wide | --snapshots | --old-copies | --late-copies | --tenants] [--workers] [--keep-going]
 *
 * With --transactions the seeds run transactions across shards while shards split, and no drills. With --mixed every
 * second seed does. With --sickness some nodes stay sick, and the seeds assert progress; there are no drills either.
 * With --redis the seeds run Redis commands and transactions on several workers, without drills.
 * With --wide they run wide transactions and races for unique values, with late and repeated messages, without drills.
 * With --shards N such a seed starts on N shards. One shard is the oracle, and is never split.
 * With --old-copies one node's disk is put back from a snapshot amid the other faults, without drills.
 * With --late-copies the client's requests arrive again minutes later, and nodes are paused for minutes, without drills.
 * With --tenants the client's writes within and across partitions share frames and commits, without drills.
 * With --snapshots they run snapshots, counts and read-only transactions beside writers, without drills.
 * With --drills TEXT only the drills run whose name contains that text.
 * With --workers there are two shards, and each start of a node has one to three workers.
 */

import { simulate } from './simulations.ts'

if (!(await simulate(process.argv.slice(2), console.log))) process.exitCode = 1
