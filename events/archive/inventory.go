package archive

import (
	"context"
	"os"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/objectstore"
)

// HasSegments reports whether an archive contains any segment or manifest, intact or not.
func HasSegments(dir string) (bool, error) {
	if objectstore.IsURL(dir) {
		names, err := listObjects(dir, "0", "", shortPage)
		if err == nil && len(names) == 0 {
			names, err = listObjects(dir, rankedPrefix, "", shortPage)
		}
		return len(parseNames(names...)) > 0, err
	}
	for name, err := range scanDirectory(dir) {
		if err != nil || len(parseNames(name)) > 0 {
			return err == nil, err
		}
	}
	return false, nil
}

// Written returns the time at which the manifest's file was written, or 0 if that is unknown.
func (m *Manifest) Written(dir string) events.Instant {
	if objectstore.IsURL(dir) {
		if b, err := objectstore.Open(dir); err == nil {
			if found, _ := b.List(context.Background(), m.file().name(), "", 1); len(found) > 0 {
				return events.InstantOf(found[0].Modified)
			}
		}
		return 0
	}
	info, err := os.Stat(m.path(dir))
	if err != nil {
		return 0
	}
	return events.InstantOf(info.ModTime())
}
