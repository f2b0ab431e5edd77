/** One container: its signals, a mounted configuration, a released container's store, and the operator's commands. */

import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import { eventually } from '../../support/wait.ts'
import { hasDocker, image, type Lab, password, releasedImage } from './lab.ts'
import { manual } from './shell.ts'
import { startWriter } from './writer.ts'

const name = `orbit-test-${process.pid}`
const mounts = `-v ${name}-backups:/backups -v $LAB/files:/etc/orbitkv:ro -e ORBIT_CONFIG=/etc/orbitkv/orbit.toml`
const files = {
  'orbit.toml': `persistence.mmap.data_dir = "/data/own"
    backup.target = "/backups"
    actors.module = "/etc/orbitkv/actors.mjs"
    orders.file = "/etc/orbitkv/orders.toml"`,
  'orders.toml': 'instruments.A = { tick = "1", lot = "1" }',
  'rows.csv': 'id,name\n7,seven\n',
  'actors.mjs': `import { execSync } from 'node:child_process'
    import { defineActor } from 'orbitkv/actors'
    const orphan = () => void execSync('sleep 0.1 &')
    export const Job = defineActor({ name: 'job', state: () => ({}), methods: { orphan } })`,
}
const anyTime = `put a 1, get a, scan --limit 1, del a, import /etc/orbitkv/rows.csv --key id, export - --format ndjson --plain,
  stats, verify, backup, backup list, backup verify, backup prune --keep 30d, restore --from /backups --data /tmp/restored`
const whileRunning = `config check, clients, slow, top, disk, debug bundle, actors call job a orphan, actors list job,
  actors reload, orders halt --instrument A`
const whileStopped = 'compact, repair --dry-run, unlock, convert --to lsm_tree'

export async function container(t: TestContext, { engine }: Lab): Promise<void> {
  // A user's own container and volume may have the manual's names.
  const follow = (text: string, tag = image) =>
    engine.run(
      manual('operating/kubernetes.md', text)
        .replace(/(?<=--name |-v |exec |stop )orbit\b/g, name)
        .replace('127.0.0.1:7379:', '127.0.0.1::')
        .replace('orbitkv:local', `--network ${name} ${mounts} ${tag}`),
    )
  const log = () => engine.run(`docker logs ${name} 2>&1`)
  const stop = async () => assert.equal(await engine.run(`docker stop -t 30 ${name} >&2; docker wait ${name}`), '0')
  const onVolume = (flags = '') => `docker run --rm --network none -v ${name}:/data ${mounts} ${flags} ${image}`
  async function create(tag = image): Promise<void> {
    await engine.run(`docker rm --force ${name} || true`)
    await follow('--name orbit', tag)
    await writer.check()
  }

  t.after(() =>
    engine.run(`set +e; docker kill ${name}{,-writer}; docker rm --force --volumes ${name}{,-writer}
      docker volume rm ${name}{,-backups}; docker network rm ${name}`),
  )
  for (const [file, text] of Object.entries(files)) await engine.run(`mkdir -p files; cat > files/${file}`, text)
  await engine.run(`docker network create ${hasDocker ? '--internal' : ''} ${name}; ${onVolume()} --version`)
  const place = `docker run -i --name ${name}-writer --network ${name} --entrypoint env ${image}`
  const writer = startWriter(t, engine.within(place.split(' ')), [`http://${name}:8080`], `default:${password}`)

  await t.test("a released container's store stays in use, and the warning's remedy moves it", async () => {
    // Images before 0.7.0 lack this variable, and so ignored the file's directory.
    await create(`-e ORBIT_IMAGE_DATA_DIR= ${releasedImage}`)
    await stop()
    await create()
    assert.match(await log(), /data_dir has no effect: the image's directory \/data\/orbit holds the store/)
    await stop()
    await engine.run(`${onVolume('--entrypoint mv')} /data/orbit /data/own`)
    await create()
    assert.doesNotMatch(await log(), / (warn|error) /)
  })

  await t.test('commands find the running server, and orphans are reaped', async () => {
    for (const line of `${anyTime}, ${whileRunning}`.split(/,\s+/))
      await engine.run(`docker exec ${name} orbit ${line}`)
    const states = `docker exec ${name} sh -c 'cat /proc/[0-9]*/stat'`
    await eventually(async () => !(await engine.run(states)).includes('(sleep)'))
  })

  await t.test('commands work on the stopped volume, without a password', async () => {
    await follow('docker stop orbit')
    for (const line of `${anyTime}, ${whileStopped}`.split(/,\s+/)) await engine.run(`${onVolume()} ${line}`)
    await engine.run(`${onVolume()} convert --to mmap`)
    await create()
  })

  await t.test('it ends on SIGTERM while it starts, and loses nothing to SIGKILL', async () => {
    await engine.run(`docker kill ${name}; docker wait ${name}; docker start ${name}; docker stop -t 60 ${name}`)
    assert.match(await engine.run(`docker wait ${name}`), /^(0|143)$/)
    await create()
  })
}
