package offline

import (
	"context"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/objectstore"
)

// An archiveCheck remembers how far an archive has been verified, so that a segment is decompressed only
// once unless a file changes. A spare saves it as JSON.
type archiveCheck struct {
	Last  uint64             // the last entry of the last verified segment
	Files map[string]fileSum // from before the verification
}

// compare forgets the verification if a file has changed or is gone. It passes `known` to [sumFile].
func (c *archiveCheck) compare(ctx context.Context, dir string, known map[string]fileSum) error {
	sum := sumDirectory
	if objectstore.IsURL(dir) {
		sum = sumObjects
	}
	files, err := sum(ctx, dir, known)
	if err != nil {
		return err
	}
	for name, was := range c.Files {
		if !files[name].hasSameContent(was) {
			c.Last = 0
		}
	}
	c.Files = files
	return nil
}

// verify verifies the segments that the log records, in order. It returns those before the first error.
func (c *archiveCheck) verify(ctx context.Context, dir string, segments []events.Archived, progress func(step string, done, total uint64)) ([]events.Archived, error) {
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

func isArchiveFile(name string) bool {
	return strings.HasSuffix(name, ".jsonl.zst") || strings.HasSuffix(name, ".manifest.json")
}

// sumObjects relies on the ETags, because a store checks its objects itself.
func sumObjects(ctx context.Context, url string, _ map[string]fileSum) (map[string]fileSum, error) {
	b, err := objectstore.Open(url)
	if err != nil {
		return nil, err
	}
	listed, err := b.List(ctx, "", "", 0)
	sums := map[string]fileSum{}
	for _, o := range listed {
		if isArchiveFile(o.Name) {
			sums[o.Name] = fileSum{Size: o.Size, CRC: crc32.ChecksumIEEE([]byte(o.ETag))}
		}
	}
	return sums, err
}

func sumDirectory(ctx context.Context, dir string, known map[string]fileSum) (map[string]fileSum, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	sums := map[string]fileSum{}
	for _, e := range entries {
		if !isArchiveFile(e.Name()) || ctx.Err() != nil {
			continue
		}
		if sum, err := sumFile(filepath.Join(dir, e.Name()), known[e.Name()]); err == nil { // an unreadable file counts as gone
			sums[e.Name()] = sum
		}
	}
	return sums, ctx.Err()
}
