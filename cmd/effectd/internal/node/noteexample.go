package node

// NoteContract is the operation file for the default example, which publishes each note as a file
// in a directory. `init` replaces the placeholder `ROOT` with the path of that directory.
const NoteContract = `name: note
version: 1
description: Publish a note as a file.
input:
  type: object
  required: [name, text]
  additionalProperties: false
  properties: {name: {type: string, minLength: 1}, text: {type: string}}
resource: note/${payload.name}
payload: protected
exposes: [name]
cost: {notes: "1"}
expires: 1h
keep_trying: true
adapter:
  kind: file
  root: ROOT
  path: ${payload.name}.txt
  content: payload.text
`
