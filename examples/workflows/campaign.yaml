# Child workflows: write and polish two texts in parallel. When both have finished, send the ones that
# succeeded.
name: campaign
nodes:
  letter: {workflow: {file: polish.json}, args: {topic: a letter to our readers}}
  poster: {workflow: {file: polish.json}, args: {topic: a poster}}
  send:
    queue: mail
    type: send
    after: [{node: letter, on: done}, {node: poster, on: done}]
