package archive

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/objectstore"
)

const (
	manifestSuffix = ".manifest.json"
	segmentSuffix  = ".jsonl.zst"
	// rankedPrefix begins the name of a manifest that contains a generation.
	rankedPrefix = "m"
	digestChars  = 12
)

// A naming determines the names of a segment and its manifest. Files that are written to object
// storage have a generation, and those that are written to a directory do not. Readers accept both
// kinds in both places, because an archive can be copied from one to the other.
type naming struct {
	hasGeneration bool
	generation    events.Instant
}

// namePrefix returns the file name prefix for the segment that begins at the given sequence number.
func namePrefix(first uint64) string { return fmt.Sprintf("%012d", first) }

// A listing is always ascending, so these ranks sort the newest generation first, and the newest
// manifest first within its generation.
func generationRank(g events.Instant) string {
	return fmt.Sprintf("%s%019d", rankedPrefix, math.MaxInt64-g)
}

func manifestRank(g events.Instant, first uint64) string {
	return fmt.Sprintf("%s%016d", generationRank(g), 1e16-1-first)
}

// An archiveFile describes a segment or a manifest by the parts of its name.
type archiveFile struct {
	naming
	isManifest  bool
	first, last uint64
	digest      string // a manifest without a generation has neither this nor `last` in its name
}

func plainManifest(first uint64) archiveFile { return archiveFile{isManifest: true, first: first} }

func (f archiveFile) name() string {
	span := namePrefix(f.first) + "-" + namePrefix(f.last)
	switch {
	case f.isManifest && f.hasGeneration:
		return fmt.Sprintf("%s.%s.g%d.%s%s", manifestRank(f.generation, f.first), span, f.generation, f.digest, manifestSuffix)
	case f.isManifest:
		return namePrefix(f.first) + manifestSuffix
	case f.hasGeneration:
		return fmt.Sprintf("%s.g%d.%s%s", span, f.generation, f.digest, segmentSuffix)
	}
	return span + "." + f.digest + segmentSuffix
}

// belongsTo reports whether the names of a segment and a manifest match.
func (f archiveFile) belongsTo(manifest archiveFile) bool {
	return manifest.isManifest && f.naming == manifest.naming && f.first == manifest.first && (manifest.last == 0 || f.last == manifest.last)
}

var namePattern = regexp.MustCompile(`^(?:m\d{35}\.)?(\d{12,16})(?:-(\d{12,16})(?:\.g(\d{1,19}))?\.([0-9a-f]{12}))?\.`)

// parseNames returns the segments and manifests among the names, and ignores other files.
func parseNames(names ...string) (files []archiveFile) {
	for _, name := range names {
		m := namePattern.FindStringSubmatch(name)
		if m == nil {
			continue
		}
		number := func(i int) uint64 {
			n, _ := strconv.ParseUint(m[i], 10, 63) // a number that is out of range changes the name
			return n
		}
		f := archiveFile{naming{m[3] != "", events.Instant(number(3))}, strings.HasSuffix(name, manifestSuffix), number(1), number(2), m[4]}
		if f.first > 0 && f.first <= uint64(events.MaxAmount) && f.name() == name {
			files = append(files, f)
		}
	}
	return files
}

// listFiles returns an archive's segments and manifests, newest first. In a directory, files
// without a generation count as the newest generation, because they may have been added later.
func listFiles(dir string) ([]archiveFile, error) {
	names, err := listNames(dir, "")
	files := parseNames(names...)
	var plain events.Instant
	if !objectstore.IsURL(dir) {
		for _, f := range files {
			plain = max(plain, f.generation)
		}
	}
	generation := func(f archiveFile) events.Instant {
		if f.hasGeneration {
			return f.generation
		}
		return plain
	}
	slices.SortStableFunc(files, func(a, b archiveFile) int {
		return cmp.Or(cmp.Compare(generation(b), generation(a)), cmp.Compare(b.first, a.first))
	})
	return files, err
}

// shortPage is the number of names that are listed when only the first few are of interest.
const shortPage = 16

// findNewestManifests returns the first few manifests that [listFiles] would, or none, without parsing
// every name. A node needs the newest every few seconds, and an archive gains two files an hour.
func findNewestManifests(dir string) ([]archiveFile, error) {
	if objectstore.IsURL(dir) {
		names, err := listObjects(dir, rankedPrefix, "", shortPage)
		return parseNames(names...), err
	}
	var newest string
	for name, err := range scanDirectory(dir) {
		if err != nil {
			return nil, err
		}
		if strings.Contains(name, ".g") { // the generations decide the order
			return nil, nil
		}
		isNewer := cmp.Or(cmp.Compare(len(name), len(newest)), cmp.Compare(name, newest)) > 0
		if isNewer && strings.HasSuffix(name, manifestSuffix) && len(parseNames(name)) > 0 {
			newest = name
		}
	}
	return parseNames(newest), nil
}

// newestManifests yields an archive's manifests, newest first.
func newestManifests(dir string) iter.Seq2[archiveFile, error] {
	return func(yield func(archiveFile, error) bool) {
		files, err := findNewestManifests(dir)
		if err != nil {
			yield(archiveFile{}, err)
			return
		}
		for _, f := range files {
			if !yield(f, nil) {
				return
			}
		}
		all, err := listFiles(dir)
		if err != nil {
			yield(archiveFile{}, err)
			return
		}
		for _, f := range all {
			if f.isManifest && !slices.Contains(files, f) && !yield(f, nil) {
				return
			}
		}
	}
}

// findRankedManifest returns the manifest of the newest generation that begins at the given entry,
// and whose name matches the digest unless that is empty. It returns the name without a generation
// if there is none. In object storage, it sends up to two requests for each generation.
func findRankedManifest(dir string, first uint64, sha events.Digest) (archiveFile, error) {
	find := func(names []string) (archiveFile, bool) {
		for _, f := range parseNames(names...) {
			if f.first == first && (sha == "" || strings.HasPrefix(string(sha), f.digest)) {
				return f, true
			}
		}
		return plainManifest(first), false
	}
	if !objectstore.IsURL(dir) {
		names, _ := listNames(dir, rankedPrefix) // reading the file reports a missing directory
		f, _ := find(names)
		return f, nil
	}
	for after := ""; ; {
		page, err := listObjects(dir, rankedPrefix, after, shortPage)
		if f, found := find(page); found || err != nil || len(page) < shortPage {
			return f, err
		}
		after = page[len(page)-1]
		// The page has all manifests of the generations before its last one.
		if last := parseNames(after); len(last) > 0 {
			names, err := listObjects(dir, manifestRank(last[0].generation, first), "", 0)
			if f, found := find(names); found || err != nil {
				return f, err
			}
			after = generationRank(last[0].generation) + "~"
		}
	}
}
