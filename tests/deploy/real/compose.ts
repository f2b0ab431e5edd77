/** The Compose file: the upgrade from the last release, a killed node, a backup, the loss of all data volumes, and a restore. */

import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import { eventually } from '../../support/wait.ts'
import { hasDocker, image, type Lab, password, releasedImage } from './lab.ts'
import { assertStaysQuiet, printMetrics } from './quiet.ts'
import { hasPassed, manual } from './shell.ts'
import { startWriter } from './writer.ts'

const project = `orbit-test-${process.pid}`
/** No port is published, and no limit exceeds the machine's own. */
const overrides = (tag: string) => `services:
${[1, 2, 3].map((n) => `  node-${n}: { image: "${tag}", ports: !reset [], ulimits: { nofile: 10000, nproc: 10000 } }`).join('\n')}
  ${tag === image ? `secure-etcd: { image: "${image}" }` : ''}
  prometheus: { ports: !reset [] }
networks: { default: { internal: ${hasDocker} } }`

export async function compose(t: TestContext, lab: Lab): Promise<void> {
  const first = lab.engine.within([], { COMPOSE_PROJECT_NAME: project, BACKUP_VOLUME: '', ETCD_PASSWORD: password })
  // A later shell has none of the first one's secrets.
  const shell = first.within(['env', '-u', 'PASSWORD', '-u', 'CLUSTER_SECRET', '-u', 'ETCD_PASSWORD'])
  const follow = (text: string, place = shell) =>
    place.run(
      manual('operating/kubernetes.md', text)
        .replace(/(?<=^COMPOSE_FILE=).*/m, 'source/$&:overrides.yaml')
        .replaceAll('orbitkv_', `${project}_`),
    )
  await shell.run('cat > overrides.yaml', overrides(image))
  await shell.run('cat > released.yaml', overrides(releasedImage))
  t.after(async () => {
    if (!hasPassed(t)) console.error(await shell.run('docker compose logs --tail 20'))
    await shell.run(`set +e; docker kill ${project}-client; docker rm --force --volumes ${project}-client
      docker compose down --volumes`)
  })
  await follow(
    'COMPOSE_FILE=',
    first.within([], { COMPOSE_FILE: 'released/deploy/compose/compose.yaml:released.yaml' }),
  )
  const place = `docker run -i --name ${project}-client --network ${project}_default --entrypoint env ${image}`
  const urls = [1, 2, 3].map((number) => `http://node-${number}:8080`)
  const writer = startWriter(t, shell.within(place.split(' ')), urls, `default:${password}`)
  await writer.check()
  const askEtcd = `fetch('http://etcd:2379/v3/kv/range', { method: 'POST', body: JSON.stringify({ key: 'AA==' }) })`
  const isEtcdOpen = async () =>
    (await shell.run(`docker exec ${project}-client node -e "${askEtcd}.then(({ ok }) => console.log(ok))"`)) === 'true'
  assert.ok(await isEtcdOpen())
  await follow('--no-deps $node')
  await eventually(async () => !(await isEtcdOpen()))
  await writer.check()
  assert.doesNotMatch(await shell.run('docker compose logs'), /has no effect/)
  if (!hasDocker) await shell.run(`podman healthcheck run ${project}-node-1-1`)
  const metrics = `for node in node-{1,2,3}; do docker compose exec -T $node ${printMetrics}; done`
  await assertStaysQuiet(shell, 'docker compose logs --since 5m node-{1,2,3}', metrics)

  await shell.run('docker compose kill node-2')
  await writer.check()
  await shell.run('docker compose start node-2; docker compose exec node-1 orbit cluster status --wait 5m')
  for (const line of ['get app:1', 'put a 1', 'stats', 'verify', 'clients'])
    await shell.run(`docker compose exec node-2 orbit ${line}`)

  await writer.pause()
  await follow('orbit backup')
  await shell.run('docker compose kill')
  await follow('restore --cluster')
  await writer.check()
  await eventually(async () => !(await isEtcdOpen()))
}
