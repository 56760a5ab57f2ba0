package e2e

import (
	"encoding/json/v2"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/tree"
)

// ledgerFacts has the observations of a restored ledger, by their names.
type ledgerFacts map[string]any

// volatileMembers differ between any two restores.
var volatileMembers = strings.Fields("store_fingerprint head_key spare_seq position id reservation_id")

// record adds lines of JSON to the facts, without the values that belong to one restore.
func (o *restoreOracle) record(name, lines string) {
	values := []any{}
	for line := range strings.Lines(lines) {
		var value any
		o.check(json.Unmarshal([]byte(line), &value))
		o.removeVolatile(value)
		values = append(values, value)
	}
	o.facts[name] = values
}

func (o *restoreOracle) removeVolatile(value any) {
	switch value := value.(type) {
	case map[string]any:
		for name, member := range value {
			o.removeVolatile(member)
			if slices.Contains(volatileMembers, name) || o.isTimeOfDrill(name, member) {
				delete(value, name)
			}
		}
	case []any:
		for _, item := range value {
			o.removeVolatile(item)
		}
	}
}

// isTimeOfDrill goes by the name too, because an old effect's deadline can fall into a drill.
func (o *restoreOracle) isTimeOfDrill(name string, value any) bool {
	if !slices.Contains([]string{"time", "at", "since", "updated_at", "confirmed_at"}, name) {
		return false
	}
	text, _ := value.(string)
	at, err := time.Parse(time.RFC3339, text)
	return err == nil && at.After(o.drillBegan) && at.Before(o.now())
}

func (o *restoreOracle) exportBackup() string { return o.must("export", "--backup", o.backup).out }

func countEntries(export string) uint64 { return uint64(strings.Count(export, "\n")) }

func (o *restoreOracle) readQueue() {
	queue, _ := os.ReadFile(o.path(o.data + "/requests.restored")) // an empty queue has no file
	o.record("queue", string(queue))
}

func (o *restoreOracle) wantQueueRestored() {
	if got := len(o.facts["queue"].([]any)); got < queuedPayments {
		o.Errorf("the restored queue has %d requests, want %d", got, queuedPayments)
	}
}

// readNode asks the running node, and then repeats the steps of the gap.
func (o *restoreOracle) readNode() {
	o.record("operations", o.must("operation", "list", "--json").out)
	o.record("effects", o.must("list", "--json", "--limit", "500").out)
	o.record("a collected effect", o.must("list", "--json", "--field", "to="+o.steps[0].name).out)
	o.record("task", o.must("task", "get", "default", "--json").out)
	operator, err := client.Open(o.Context(), client.Config{Data: o.path(o.data), User: "operator", TLS: o.clientTLS()})
	o.check(err)
	defer operator.Close()
	usage, err := operator.Usage(o.Context())
	o.check(err)
	o.record("gaps", string(events.CanonicalOf(o.status().Gaps)))
	o.facts["payloads"] = usage.Payloads

	producers := o.connect()
	defer producers.close()
	if n := producers.countReadable(o.live); n != len(o.live) {
		o.Errorf("%d of %d live results are readable", n, len(o.live))
	}
	if n := producers.countReadable(o.shredded); n != 0 {
		o.Errorf("%d shredded results are readable again", n)
	}
	o.facts["results of the gap"], _ = producers.requestAll(o.lost)
}

// readLog exports the log, and records what the restore has kept and what it has added.
func (o *restoreOracle) readLog(end uint64) {
	log := slices.Collect(strings.Lines(o.must("export").out))
	o.write("drill.jsonl", strings.Join(log, ""))
	o.facts["log"] = events.DigestBytes([]byte(strings.Join(log[:end], "")))
	o.facts["state"] = decodeMap(o.T, o.must("replay", "--json", "--export", "drill.jsonl", "--until", fmt.Sprint(end)))["digest"]
	var recorded strings.Builder
	// An effect that a repeat creates has a new ID, and the producers' repeats are decided in any order.
	repeats := map[string]string{}
	isNew := map[events.EffectID]bool{}
	for _, line := range log[end:] {
		entry, err := events.Open([]byte(strings.TrimSpace(line)))
		o.check(err)
		for i, e := range entry.Events {
			switch t := e.Data.Type(); {
			case t == events.TypePrepared:
				isNew[e.EffectID] = true
			case t == events.TypeUnknown && isNew[e.EffectID]:
				repeats[fmt.Sprint(e.RunID, "/", e.CausalID)] += strings.ReplaceAll(string(entry.Encoded(i)), string(e.EffectID), "new") + "\n"
			case t == events.TypeAlreadySent, t == events.TypeUnknown:
				fmt.Fprintf(&recorded, "%s\n", entry.Encoded(i))
			}
		}
	}
	for _, step := range slices.Sorted(maps.Keys(repeats)) {
		recorded.WriteString(repeats[step])
	}
	o.record("recorded keys and unknown effects", recorded.String())
}

// readStores checks the stopped node's projection, and records the tree's root at the backup's end.
func (o *restoreOracle) readStores(end uint64) {
	o.wantFoldOfLog(o.copyProjection())
	var size int64
	o.check(o.forEachEntry(func(e *events.Stored) (bool, error) {
		size += int64(len(e.Events))
		return e.Seq < end, nil
	}))
	merkle := o.copyTree()
	defer merkle.Close()
	root, err := merkle.Root(size)
	o.check(err)
	o.facts["root"] = root
}

// wantStoresBuilt checks that the restore has left nothing to replay. It returns a function that
// checks the projection as it is now, once the log has been exported.
func (o *restoreOracle) wantStoresBuilt(end uint64) (checkRows func()) {
	stored, merkle := o.copyProjection(), o.copyTree()
	defer merkle.Close()
	if stored.Seq() < end || merkle.Tip() < end {
		o.Errorf("the projection ends at entry %d and the tree at %d, want at least %d", stored.Seq(), merkle.Tip(), end)
	}
	return func() { o.wantFoldOfLog(stored) }
}

func (o *restoreOracle) copyProjection() *projector.Stored {
	stored, err := projector.ReadStored(o.path(o.data + "/projection"))
	o.check(err)
	return stored
}

func (o *restoreOracle) copyTree() *tree.Tree {
	merkle, err := tree.Open(copyDirWithCp(o.T, o.path(o.data+"/tree")), projector.Options{})
	o.check(err)
	return merkle
}

// wantFoldOfLog compares every row with a rebuilt projection. Digests would differ between two
// restores, because each logs its own recovery.
func (o *restoreOracle) wantFoldOfLog(stored *projector.Stored) {
	defer stored.Close()
	o.check(stored.Compare(o.Context(), o.forEachEntry, func(d projector.RowDifference) {
		o.Errorf("the projection differs from a rebuilt one: %+v", d)
	}))
}

// forEachEntry reads the log that [restoreOracle.readLog] has exported.
func (o *restoreOracle) forEachEntry(use func(*events.Stored) (bool, error)) error {
	for line := range strings.Lines(readFile(o.T, o.path("drill.jsonl"))) {
		entry, err := events.Open([]byte(strings.TrimSpace(line)))
		if err != nil {
			return err
		}
		if more, err := use(&entry); !more || err != nil {
			return err
		}
	}
	return nil
}
