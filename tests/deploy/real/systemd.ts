/** The server tutorial on a machine that boots systemd, with a restart, a reload, the death of an actors' process and a reboot. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { root } from '../../support/files.ts'
import { eventually } from '../../support/wait.ts'
import { image, type Lab } from './lab.ts'
import { assertStaysQuiet } from './quiet.ts'
import { hasPassed } from './shell.ts'
import { startWriter } from './writer.ts'

/** The tutorial as one script. The machine has no network, so what the tutorial installs is there already. */
function tutorial(): string {
  const page = readFileSync(join(root, 'docs/tutorials/server.md'), 'utf8')
  const steps = [...page.matchAll(/(?:`([^`]+)`:\n\n)?^```(\w*)\n(.*?)^```/gms)].map(([, file, language, block]) => {
    if (language === 'sh') return block.replace(/^(apt-get|npm install) .*\n/gm, '')
    return file === undefined ? '' : `cat > ${file} << 'END'\n${block}END\n`
  })
  return steps.join('')
}

const actors = `import { defineActor } from 'orbitkv/actors'
  export const Job = defineActor({ name: 'job', state: () => ({}), methods: { pid: () => process.pid } })`

export async function systemd(t: TestContext, lab: Lab): Promise<void> {
  const { shell } = await lab.sandbox(0)
  await lab.engine.run(`cp -a "$CACHE/roots/machine" .
    docker run --rm --network none --log-driver none --entrypoint tar ${image} -c -C /opt/orbit . | tar -x -C machine/usr/local`)
  const enter =
    'exec nsenter --all --target "$(pgrep -ox systemd)" env -i HOME=/srv PATH=/usr/local/bin:/usr/sbin:/usr/bin "$@"'
  const machine = shell.within(['sh', '-c', enter, 'sh'])
  async function boot(): Promise<void> {
    // The machine uses the sandbox's network, so that the writer outlives a reboot.
    await shell.run(`for tree in /sys/fs/cgroup/{systemd,unified}; do mkdir $tree/boot-$$; echo $$ > $tree/boot-$$/cgroup.procs; done
      setsid systemd-nspawn --directory machine --boot --register=no --keep-unit --console=passive --link-journal=no \\
        --rlimit=RLIMIT_NOFILE=1024:$(ulimit -Hn) &> /var/log/machine.log &
      until pgrep -x dbus-daemon; do kill -0 $! || ! cat /var/log/machine.log || exit 1; sleep 0.5; done`)
    await machine.run('systemctl is-system-running --wait')
  }
  const property = (name: string) => machine.run(`systemctl show orbitkv --value --property ${name}`)
  const powerOff = () =>
    shell.run('kill -RTMIN+4 $(pgrep -ox systemd); while pgrep -x systemd-nspawn; do sleep 0.5; done')

  await boot()
  t.after(async () => {
    if (!hasPassed(t)) console.error(await machine.run('journalctl --unit orbitkv --lines 40'))
    await powerOff()
  })
  assert.match(await machine.run(tutorial()), /^OK\n\(error\) NOPERM .*\nhello/m)
  assert.doesNotMatch(await machine.run('journalctl --unit orbitkv'), / (warn|error) /)
  const place = shell.within([], { NODE_EXTRA_CA_CERTS: 'machine/etc/orbitkv/server.pem' })
  const writer = startWriter(t, place, ['https://localhost:8443'], `app:${await machine.run('cat ~/app.password')}`)
  await writer.check()
  await assertStaysQuiet(machine, 'journalctl --unit orbitkv', 'curl -fsS http://127.0.0.1:9479/metrics')

  await machine.run('cd /etc/orbitkv; cat > actors.mjs; echo ORBIT_ACTORS_MODULE=$PWD/actors.mjs > environment', actors)
  await machine.run('systemctl restart orbitkv; curl -fsS http://127.0.0.1:9479/readyz')
  await machine.run('systemctl restart orbitkv; systemctl reload orbitkv')
  await machine.run(`echo 'user late on >secret ~* +@all' >> /etc/orbitkv/users.acl; systemctl reload orbitkv`)
  const call = `curl -fsS --cacert /etc/orbitkv/server.pem -u late:secret -d '{"args":[]}' https://localhost:8443/v1/actors/job/a/pid`
  const actorsProcess = () => eventually(async () => JSON.parse(await machine.run(call)).result)

  // systemd learns of OOM kills only through version 2 of control groups, so here the policy can only be read.
  assert.equal(await property('OOMPolicy'), 'continue')
  const killed = await actorsProcess()
  await machine.run(`kill -KILL ${killed}`)
  assert.notEqual(await actorsProcess(), killed)
  assert.equal(await property('NRestarts'), '0')
  await writer.check()

  await machine.run(`sed -i '/^user late /d' /etc/orbitkv/users.acl; systemctl reload orbitkv`)
  const assertRevoked = () => eventually(async () => /error: 401/.test(await machine.run(`${call} 2>&1 || true`)))
  await assertRevoked()

  await powerOff()
  await boot()
  await writer.check()
  await assertRevoked()
}
