package backupstore

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/objectstore"
)

// A listing is always ascending, so the name of a log object begins with a rank: the differences
// between these values and its generation and last entry (invariant B2).
const (
	maxGeneration events.Instant = math.MaxInt64
	maxSeq        uint64         = 1e14 - 1
)

const (
	logPrefix   = "log/"
	indexPrefix = "index/"
)

func logPrefixOf(generation events.Instant) string {
	return fmt.Sprintf("%s%019d", logPrefix, maxGeneration-generation)
}

func payloadPrefixOf(generation events.Instant) string {
	return fmt.Sprintf("payloads/%d/", generation)
}
func requestPrefixOf(generation events.Instant) string {
	return fmt.Sprintf("requests/%d/", generation)
}

func indexPrefixOf(generation events.Instant) string {
	return fmt.Sprintf("%s%d/", indexPrefix, generation)
}

// A logObject holds consecutive entries as zstd frames. The digest of its last entry determines all
// of them, through the hash chain.
type logObject struct {
	End
	first   uint64
	partial bool // see invariant B3
	size    int64
	etag    string
	listed  string // the name, if the object was listed
}

func (o logObject) isComplete() bool { return !o.partial }

// copyIn returns the object's copy in a generation that has not caught up yet.
func (o logObject) copyIn(generation events.Instant) logObject {
	o.Generation, o.partial, o.listed = generation, true, ""
	return o
}

func (o logObject) name() string {
	if o.listed != "" {
		return o.listed
	}
	suffix := ".jsonl.zst"
	if o.partial {
		suffix = ".partial" + suffix
	}
	return fmt.Sprintf("%s%014d_%d_%d-%d_%d_%s_%s%s", logPrefixOf(o.Generation), maxSeq-o.Seq, o.Generation, o.first, o.Seq, o.Time, o.LedgerID, o.SHA256, suffix)
}

var logNamePattern = regexp.MustCompile(`^log/\d{33}_(\d{1,19})_(\d{1,14})-(\d{1,14})_(\d{1,19})_([^_]+)_([0-9a-f]{64})(\.partial)?\.jsonl\.zst$`)

// parseLogObject returns false for an object that effectd did not write.
func parseLogObject(listed objectstore.Object) (logObject, bool) {
	m := logNamePattern.FindStringSubmatch(listed.Name)
	if m == nil {
		return logObject{}, false
	}
	number := func(i int) uint64 {
		n, _ := strconv.ParseUint(m[i], 10, 64) // the pattern guarantees a number
		return n
	}
	o := logObject{first: number(2), partial: m[7] != "", size: listed.Size, etag: listed.ETag, End: End{Generation: events.Instant(number(1)), Seq: number(3),
		Time: events.Instant(number(4)), LedgerID: events.LedgerID(m[5]), SHA256: events.Digest(m[6]), Written: listed.Modified}}
	return o, o.first > 0 && o.first <= o.Seq && o.name() == listed.Name
}

// splitCovered returns the objects that a reader needs, in the order of their entries, and those
// whose entries are all in one of the former.
func splitCovered(all []logObject) (needed, covered []logObject) {
	all = slices.Clone(all)
	slices.SortFunc(all, func(a, b logObject) int {
		return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(b.Seq, a.Seq), strings.Compare(a.name(), b.name()))
	})
	for _, o := range all {
		if len(needed) > 0 && o.Seq <= needed[len(needed)-1].Seq {
			covered = append(covered, o)
		} else {
			needed = append(needed, o)
		}
	}
	return needed, covered
}

// messageSuffix returns the end of the name of an object of messages.
func messageSuffix(body []byte) string { return "_" + string(events.DigestBytes(body)) + ".jsonl" }

var messageNamePattern = regexp.MustCompile(`^(payloads/\d+/\d+-|(requests|index)/\d+/)\d+_[0-9a-f]{64}\.jsonl$`)

var queuePartPattern = regexp.MustCompile(`^requests/\d+/part_[0-9a-f]{64}\.jsonl$`)

var keyringCopyPattern = regexp.MustCompile(`^keyrings/[0-9a-f]{64}\.json$`)
