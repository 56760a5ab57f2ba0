package offline

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/objectstore"
)

// An archiveCheck remembers how far an archive has been verified, so that a segment is read only once
// unless a file changes. A spare saves it as JSON.
type archiveCheck struct {
	Last uint64 // the last entry of the last verified segment
	// Files has the size and the version of each file, from before the verification.
	Files map[string]string
}

// update verifies the segments that the log records, in order. It returns those before the first error.
func (c *archiveCheck) update(ctx context.Context, dir string, segments []events.Archived, progress func(step string, done, total uint64)) ([]events.Archived, error) {
	if len(segments) == 0 {
		return nil, nil
	}
	files, err := listArchive(ctx, dir)
	if err != nil {
		return nil, err
	}
	for name, version := range c.Files {
		if files[name] != version {
			c.Last = 0
		}
	}
	c.Files = files
	for i, segment := range segments {
		if segment.Last <= c.Last {
			continue
		}
		progress("archive", uint64(i), uint64(len(segments)))
		if err := archive.Verify(ctx, dir, segment, segment.First); err != nil {
			return segments[:i], err
		}
		c.Last = segment.Last
	}
	return segments, nil
}

// listArchive returns a text for each segment and manifest, which changes if the file is written again.
func listArchive(ctx context.Context, dir string) (map[string]string, error) {
	list := listDirectory
	if objectstore.IsURL(dir) {
		list = listBucket
	}
	all, err := list(ctx, dir)
	if err != nil {
		return nil, err
	}
	files := map[string]string{}
	for _, f := range all {
		if slices.ContainsFunc([]string{".jsonl.zst", ".manifest.json"}, func(suffix string) bool { return strings.HasSuffix(f.Name, suffix) }) {
			files[f.Name] = fmt.Sprint(f.Size, " ", f.Modified.UnixNano(), " ", f.ETag)
		}
	}
	return files, nil
}

func listBucket(ctx context.Context, url string) ([]objectstore.Object, error) {
	b, err := objectstore.Open(url)
	if err != nil {
		return nil, err
	}
	return b.List(ctx, "", "", 0)
}

func listDirectory(_ context.Context, dir string) (all []objectstore.Object, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if info, err := os.Stat(filepath.Join(dir, e.Name())); err == nil { // a missing file fails its verification
			all = append(all, objectstore.Object{Name: e.Name(), Size: info.Size(), Modified: info.ModTime()})
		}
	}
	return all, err
}
