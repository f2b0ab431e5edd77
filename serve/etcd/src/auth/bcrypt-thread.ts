/** A worker thread that computes one bcrypt hash for passwords.ts and then exits. */

import { parentPort, workerData } from 'node:worker_threads'
import { hashSync } from 'bcryptjs'

const { password, setting } = workerData as { password: string; setting: string }
parentPort?.postMessage(hashSync(password, setting))
