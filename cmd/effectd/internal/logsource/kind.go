package logsource

import (
	"os"
	"path/filepath"

	"github.com/effectd/effectd/events/objectstore"
)

// A Kind is a kind of copy of the log.
type Kind int

// The kinds of copies.
const (
	Unrecognized     Kind = iota
	Export                // written by effectd export
	StreamBackup          // written by nats backup stream
	ContinuousBackup      // written by a node
)

// KindOf recognizes the copy at a location by its content.
func KindOf(location string) Kind {
	if objectstore.IsURL(location) {
		return ContinuousBackup
	}
	has := func(name string) bool {
		_, err := os.Stat(filepath.Join(location, name))
		return err == nil
	}
	switch info, err := os.Stat(location); {
	case err != nil:
		return Unrecognized
	case !info.IsDir():
		return Export
	case has("stream.arc.s2"), has("stream.tar.s2"):
		return StreamBackup
	case has("log.jsonl"), has("requests.jsonl"):
		return ContinuousBackup
	}
	return Unrecognized
}
