# An order is cancelled unless it is paid within three days. After payment, reserve the stock and ship
# it. If the workflow fails, compensations undo both.
name: order
deadline_ms: 1209600000                 # two weeks
output: ship
input_schema:
  type: object
  required: [id, items]
  properties:
    id: {type: string}
    items: {type: array, minItems: 1}
nodes:
  paid:
    wait: {signals: [paid], timeout_ms: 259200000, on_timeout: go_on}

  tell:
    queue: mail
    type: order_is_off
    when: {fact: paid.timed_out, equals: true}
    after: [paid]
    input: [{input: id}]

  reserve:
    queue: stock
    type: reserve
    after: [paid]
    when: {fact: paid.timed_out, equals: false}
    input: {order: {input: id}, items: {input: items}}
    compensate: {queue: stock, type: release}

  ship:
    queue: shipping
    type: ship
    after: [reserve]
    max_attempts: 10
    on_exhausted: ask                   # wait for an operator
    compensate: {queue: shipping, type: recall}
