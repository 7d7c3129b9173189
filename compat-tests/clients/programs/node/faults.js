// The scenario of test_faults.py, on its own broker: an order arrives exactly once despite a leader change and a broker
// crash.
import kafkajs from 'kafkajs'

let control = process.argv[2]

async function ask(method, path, body) {
  const headers = { 'Content-Type': 'application/json' }
  const answer = await fetch(control + path, { method, headers, body: body && JSON.stringify(body) })
  if (!answer.ok) throw new Error(await answer.text())
  return answer.json()
}

const broker = await ask('POST', '/brokers', { settings: { 'group.initial.rebalance.delay.ms': 0 } })
control = broker.control
await ask('POST', '/topics', { name: 'orders' })
await ask('POST', '/faults', {
  kind: 'fail',
  error: 'NOT_LEADER_OR_FOLLOWER',
  api: 'Produce',
  topic: 'orders',
  times: 1
})

const kafka = new kafkajs.Kafka({ brokers: [broker.bootstrap_servers], logLevel: kafkajs.logLevel.NOTHING })
const producer = kafka.producer()
await producer.connect()
await producer.send({ topic: 'orders', messages: [{ value: 'one book' }] })
await producer.disconnect()
await ask('GET', '/requests?api=Produce&topic=orders&count=2')
await ask('POST', '/faults', { kind: 'restart' })

const consumer = kafka.consumer({ groupId: 'shop' })
await consumer.connect()
await consumer.subscribe({ topic: 'orders', fromBeginning: true })
await new Promise(resolve =>
  consumer.run({
    eachMessage: async ({ message }) => {
      console.log(message.value.toString())
      resolve()
    }
  })
)
await consumer.disconnect()
await ask('DELETE', '')
