/** The chart on a real kubelet, with TLS and the release name `db`, from the last release's installation to its removal. */

import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import { eventually } from '../../support/wait.ts'
import { hasDocker, image, type Lab, releasedImage } from './lab.ts'
import { assertStaysQuiet, printMetrics } from './quiet.ts'
import { hasPassed, manual } from './shell.ts'
import { startWriter } from './writer.ts'

const name = 'db-orbitkv'
const target = 's3://bucket/orbit?endpoint=http://10.77.0.1:9000&enable_server_side_encryption=false'
const tls = {
  tls_cert_file: '/etc/orbit/secrets/tls.crt',
  tls_key_file: '/etc/orbit/secrets/tls.key',
  tls_ca_cert_file: '/etc/orbit/secrets/ca.crt',
}
const values = {
  image: { repository: 'localhost/orbitkv-test', tag: 'current', pullPolicy: 'Never' },
  resources: { requests: { cpu: '200m', memory: '1Gi' }, limits: { memory: '1Gi' } },
  rollingUpdate: { minReadySeconds: 5 },
  envSecret: 's3',
  filesSecret: 'tls',
  backup: { target },
  config: { redis: { ...tls, tls_port: 7380, tls_only: true, tls_auth_clients: 'no' }, cluster: tls },
}
const clientPod = `apiVersion: v1
kind: Pod
metadata: { name: client }
spec:
  securityContext: { runAsNonRoot: true, seccompProfile: { type: RuntimeDefault } }
  volumes: [{ name: tls, secret: { secretName: tls } }]
  containers:
    - name: client
      image: ${image}
      command: [tini, sleep, 3h]
      env: [{ name: NODE_EXTRA_CA_CERTS, value: /tls/ca.crt }]
      volumeMounts: [{ name: tls, mountPath: /tls }]
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }`
/** Prints what each peer port of etcd answers to a pod without a certificate, over HTTP and then over TLS. */
const askPeerPorts = `process.env.NODE_TLS_REJECT_UNAUTHORIZED = '0'
for (const scheme of ['http', 'https']) {
  for (const member of [0, 1, 2]) {
    const reply = fetch(scheme + '://${name}-etcd-' + member + '.${name}-etcd:2380/members')
    console.log(await reply.then(({ status }) => status, ({ cause }) => cause.code))
  }
}`

export async function helm(t: TestContext, lab: Lab): Promise<void> {
  await lab.engine.run(`etcd=$(grep -oP 'image: \\K.*etcd.*' deploy/helm/orbitkv/values.yaml) pause=localhost/orbitkv-test:pause
    tar -c -C "$CACHE/debian/root/usr/bin" catatonit | docker import -c 'USER 65535' -c 'ENTRYPOINT ["/catatonit", "-P"]' - $pause
    ${hasDocker ? 'docker pull $etcd; docker save' : 'podman save --multi-image-archive'} ${image} ${releasedImage} $etcd $pause > images.tar
    docker rmi $pause`)
  await lab.host.run('cat > values.yaml', JSON.stringify(values))
  const { shell } = await lab.sandbox(200_000)
  t.after(async () => {
    if (hasPassed(t)) return
    const logs = 'kubectl logs --selector app.kubernetes.io/component=node --all-containers --prefix --tail 15'
    console.error(await shell.run(`set +e; kubectl get pods; kubectl events | tail -n 20; ${logs}; true`))
  })
  await shell.run('source/tests/deploy/real/kubernetes.sh "$LAB/images.tar"')

  const orbit = (line: string) => shell.run(`kubectl exec ${name}-0 -c orbitkv -- orbit ${line}`)
  const upgrade = (flags = '') => shell.run(`helm upgrade db deploy/helm/orbitkv -f values.yaml ${flags}`)
  /** Resolves to the number of nodes that hold replicas. */
  async function settle(): Promise<number> {
    await shell.run(`kubectl rollout status statefulset ${name}-etcd ${name} --timeout 8m`)
    const { shards } = JSON.parse(await orbit('cluster status --wait 5m --json'))
    await writer.check()
    return new Set(shards.flatMap(({ replicas }: { replicas: { node: string }[] }) => replicas.map(({ node }) => node)))
      .size
  }

  /** Waits until every member answers or hangs up, since DNS lags behind a new pod. */
  function peerAnswers(): Promise<string[]> {
    return eventually(async () => {
      const answers = (await shell.run('kubectl exec --stdin client -- node', askPeerPorts)).split('\n')
      for (const answer of answers) assert.match(answer, /^(\d+|ERR_SSL_.*|ECONNRESET|EPIPE|UND_ERR_SOCKET)$/)
      return answers
    })
  }
  const assertRefusesPeers = async () => assert.doesNotMatch((await peerAnswers()).join(), /200/)

  const notes = await shell.run('helm install db deploy/helm/orbitkv -f values.yaml --dry-run=client')
  const [, service, pods] = /a certificate must name (\S+) and (\S+)/.exec(notes)!
  await shell.run(
    `cd; create='openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
    $create -subj /CN=authority -keyout ca.key -out ca.crt
    $create -subj /CN=db -CA ca.crt -CAkey ca.key -keyout tls.key -out tls.crt -addext 'subjectAltName=DNS:${service},DNS:${pods}'
    kubectl create secret generic tls --from-file={ca.crt,tls.crt,tls.key}
    kubectl create secret generic s3 --from-literal=AWS_{ACCESS_KEY_ID=orbit-test,SECRET_ACCESS_KEY=$PASSWORD,REGION=us-east-1,EC2_METADATA_DISABLED=true}
    kubectl create --filename -; kubectl wait --for=condition=Ready pod/client --timeout 3m`,
    clientPod,
  )
  await shell.run('helm install db released/deploy/helm/orbitkv -f values.yaml --set image.tag=released')
  const password = await shell.run(/^Password: +(.*)/m.exec(notes)![1])
  const place = shell.within(['kubectl', 'exec', '--stdin', 'client', '--'])
  const writer = startWriter(t, place, [`https://${service}:8080`], `default:${password}`)
  await settle()
  // This Kubernetes enforces no network policy.
  assert.deepEqual((await peerAnswers()).slice(0, 3), ['200', '200', '200'])

  // The other pods have the released chart's form the first time, and this chart's the second time.
  async function tryBadSetting(): Promise<void> {
    await upgrade('--set rollingUpdate.partition=2,config.store.history_ms=mistyped')
    await eventually(async () => (await shell.run(`sleep 5; kubectl logs ${name}-2 -c orbitkv`)).includes('mistyped'))
    await shell.run(`kubectl rollout status statefulset ${name}-etcd --timeout 8m; kubectl delete pod ${name}-0
      for state in create condition=Ready; do kubectl wait --for=$state pod/${name}-0 --timeout 3m; done`)
    await writer.check()
  }
  await tryBadSetting()
  await upgrade()
  await settle()
  await assertRefusesPeers()
  const askEtcd = `fetch('http://${name}-etcd:2379/v3/kv/range', { method: 'POST', body: JSON.stringify({ key: 'AA==' }) })`
  const withoutLogin = `kubectl exec ${name}-0 -c orbitkv -- node -e "${askEtcd}.then((reply) => reply.text()).then(console.log)"`
  assert.match(await shell.run(withoutLogin), /user name is empty/)
  assert.doesNotMatch(await shell.run(`kubectl logs ${name}-0 -c orbitkv`), /has no effect/)
  for (const line of ['get app:1', 'clients']) await orbit(line)
  const onNodes = (command: string) => `for pod in ${name}-{0,1,2}; do kubectl ${command}; done`
  const metrics = onNodes(`exec $pod -c orbitkv -- ${printMetrics}`)
  await assertStaysQuiet(shell, onNodes('logs $pod -c orbitkv --since 5m'), metrics)
  await tryBadSetting()
  await shell.run('helm rollback db')
  await settle()

  await upgrade('--set replicaCount=4')
  await eventually(async () => (await settle()) === 4)
  await upgrade()
  await shell.run(`kubectl wait --for=delete pod/${name}-3 --timeout 5m`)
  await orbit(`cluster remove ${name}-3`)
  assert.equal(await settle(), 3)

  await shell.run(`kubectl delete pvc/data-${name}-1 pod/${name}-1`)
  await settle()
  await shell.run(`kubectl delete pvc/data-${name}-etcd-1 pod/${name}-etcd-1
    for state in create condition=Ready; do kubectl wait --for=$state pod/${name}-etcd-1 --timeout 5m; done`)
  await settle()
  await assertRefusesPeers()

  await writer.pause()
  await shell.run(
    `kubectl create job now --from cronjob/${name}-backup; kubectl wait --for=condition=Complete job/now --timeout 5m`,
  )
  const uninstall = `helm uninstall db; kubectl wait --for=delete pods --selector app.kubernetes.io/instance=db --timeout 3m`
  await shell.run(`kubectl delete job now; ${uninstall}; kubectl delete pvc --all`)
  const [restore] = manual('operating/kubernetes.md', 'restore.from').split('\n')
  await shell.run(restore.replace('install orbit', 'install db').replace('s3://bucket/orbit', `'${target}'`))
  await settle()
  await assertRefusesPeers()

  await shell.run(uninstall)
  const left = await shell.run(
    'kubectl get all,configmaps,secrets --selector app.kubernetes.io/instance=db --output name',
  )
  assert.equal(left, `secret/${name}`)
}
