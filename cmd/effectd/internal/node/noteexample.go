package node

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/effectd/effectd/events/atomicfile"
)

// NoteContract is the operation file for the default example, which publishes each note as a file
// in a directory. writeNoteExample replaces the placeholder `ROOT` with the path of that directory.
const NoteContract = `name: note
version: 1
description: Publish a note as a file.
input:
  type: object
  required: [name, text]
  additionalProperties: false
  properties: {name: {type: string, minLength: 1}, text: {type: string}}
resource: note/${payload.name}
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

// writeNoteExample writes the example "note" operation file to the data directory dir, and returns
// the file's path.
func writeNoteExample(dir string) (string, error) {
	root, file := filepath.Join(dir, "notes"), filepath.Join(dir, "operations", "note.yaml")
	err := atomicfile.MkdirAll(root, 0o700)
	if err == nil {
		err = atomicfile.Write(file, []byte(strings.Replace(NoteContract, "ROOT", strconv.Quote(root), 1)), 0o600)
	}
	if err != nil {
		return "", fmt.Errorf("the ledger was created, but writing the example failed: %w", err)
	}
	return file, nil
}
