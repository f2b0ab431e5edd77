/** Restored coordinators, wrong clocks, health, readiness and transfers, one simulated scenario each. */

import { test } from 'node:test'
import './bad-disks-suite.ts'
import './busy-suite.ts'
import './clocks-suite.ts'
import './failed-syncs-suite.ts'
import './handovers-suite.ts'
import './health-suite.ts'
import './leases-suite.ts'
import './readiness-suite.ts'
import './restores-suite.ts'
import { scenarios } from './scenario-suite.ts'

for (const [name, run] of scenarios) test(name, run)
