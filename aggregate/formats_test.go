package aggregate_test

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"pgregory.net/rapid"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
)

// loadReleasedSchemas returns the event schemas printed by the release that introduced the given
// log format.
func loadReleasedSchemas(t *testing.T, format int) map[events.Type]*jsonschema.Schema {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", fmt.Sprintf("format%d.schemas.json", format)))
	if err != nil {
		t.Fatal(err)
	}
	read, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	out, c := map[events.Type]*jsonschema.Schema{}, jsonschema.NewCompiler()
	for name, schema := range read.(map[string]any) {
		if err := c.AddResource(name, schema); err != nil {
			t.Fatal(err)
		}
		if out[events.Type(name[len("event."):])], err = c.Compile(name); err != nil {
			t.Fatal(err)
		}
	}
	return out
}

// Nodes running version 0.1.0 can coexist with newer nodes until the log is upgraded. Until then,
// decisions must use only the events and fields that version 0.1.0 understands.
func TestFormat1StaysReadable(t *testing.T) {
	checkFormatStaysReadable(t, 1, events.TypeLedgerRecovered)
}

// TestFormat2StaysReadable checks that a log in format 2 uses only the events and fields that
// version 0.2.0 understands.
func TestFormat2StaysReadable(t *testing.T) {
	checkFormatStaysReadable(t, 2, events.TypeLedgerRecovered, events.TypeKeyChanged)
}

// TestFormat3StaysReadable checks that a log in format 3 uses only the events and fields that
// version 0.3.0 understands.
func TestFormat3StaysReadable(t *testing.T) {
	checkFormatStaysReadable(t, 3, events.TypeLedgerRecovered, events.TypeKeyChanged, events.TypeArchived, events.TypeTokenAdded, events.TypeTokenRemoved)
}

// TestFormat4StaysReadable checks that a log in format 4 uses only the events and fields that
// version 0.4.0 understands.
func TestFormat4StaysReadable(t *testing.T) {
	checkFormatStaysReadable(t, 4, events.TypeLedgerRecovered, events.TypeKeyChanged, events.TypeArchived, events.TypeTokenAdded, events.TypeTokenRemoved,
		events.TypeAccountPinned, events.TypeConfigApplied, events.TypeMarkForgotten, events.TypeRetained)
}

// TestFormat5StaysReadable checks that a log in format 5 uses only the events and fields that
// version 0.5.0 understands.
func TestFormat5StaysReadable(t *testing.T) {
	checkFormatStaysReadable(t, 5, events.TypeLedgerRecovered, events.TypeKeyChanged, events.TypeArchived, events.TypeTokenAdded, events.TypeTokenRemoved,
		events.TypeAccountPinned, events.TypeConfigApplied, events.TypeMarkForgotten, events.TypeRetained, events.TypeClockConfirmed)
}

// TestFormat6StaysReadable checks that a log in format 6 uses only the events and fields that
// version 0.6.0 understands.
func TestFormat6StaysReadable(t *testing.T) {
	checkFormatStaysReadable(t, 6, events.TypeLedgerRecovered, events.TypeKeyChanged, events.TypeArchived, events.TypeTokenAdded, events.TypeTokenRemoved,
		events.TypeAccountPinned, events.TypeConfigApplied, events.TypeMarkForgotten, events.TypeRetained, events.TypeClockConfirmed)
}

// TestFormat7StaysReadable checks that a log in format 7 uses only the events and fields that
// version 0.7.0 understands.
func TestFormat7StaysReadable(t *testing.T) {
	checkFormatStaysReadable(t, 7, events.TypeLedgerRecovered, events.TypeKeyChanged, events.TypeArchived,
		events.TypeAccountPinned, events.TypeConfigApplied, events.TypeMarkForgotten, events.TypeRetained, events.TypeClockConfirmed,
		events.TypeCallEnded, events.TypeStepReopened, events.TypeNodeStopped, events.TypePayloadShredded)
}

// TestFormat8StaysReadable checks that a log in format 8 uses only the events and fields that
// version 0.8.0 understands.
func TestFormat8StaysReadable(t *testing.T) {
	checkFormatStaysReadable(t, 8, events.TypeLedgerRecovered, events.TypeKeyChanged, events.TypeArchived,
		events.TypeAccountPinned, events.TypeConfigApplied, events.TypeMarkForgotten, events.TypeRetained, events.TypeClockConfirmed,
		events.TypeCallEnded, events.TypeStepReopened, events.TypeNodeStopped, events.TypePayloadShredded)
}

// checkFormatStaysReadable validates random logs in the given format against that format's released
// schemas. The logs must cover every event type except those in `absent`, which no random command
// produces.
func checkFormatStaysReadable(t *testing.T, format int, absent ...events.Type) {
	known, seen := loadReleasedSchemas(t, format), map[events.Type]bool{}
	all := len(known) - len(absent)
	want := tiertest.Pick(all-6, all, all) // the rarest event types need hundreds of runs to appear
	walk := func(t interface{ Fatalf(string, ...any) }, pick func(int) int) {
		w := rehearsal.Walker{World: rehearsal.NewInFormat(format)}
		w.Pick = pick
		w.Calm = w.Pick(4) > 0
		if w.Controls = format >= 3 && w.Pick(2) == 0; w.Controls {
			w.AddControls()
		}
		for range 20 + w.Pick(250) {
			w.Step()
		}
		for _, entry := range w.Entries {
			if entry.V != format {
				t.Fatalf("entry %d has format %d", entry.Seq, entry.V)
			}
			for i := range entry.Events {
				ev := &entry.Events[i]
				seen[ev.Type] = true
				if known[ev.Type] == nil {
					t.Fatalf("format %d has no event %s", format, ev.Type)
				}
				body, err := jsonschema.UnmarshalJSON(bytes.NewReader(events.CanonicalOf(ev)))
				if err == nil {
					err = known[ev.Type].Validate(body)
				}
				if err != nil {
					t.Fatalf("%s: %v\n%s", ev.Type, err, events.CanonicalOf(ev))
				}
			}
		}
	}
	rapid.Check(t, func(t *rapid.T) { walk(t, newUniformPicker(t)) })
	// A small number of random walks may miss the rare event types, so run more until enough types
	// have been seen.
	for seed := uint64(1); len(seen) < want && seed < 1000; seed++ {
		random := rand.New(rand.NewPCG(seed, seed))
		walk(t, random.IntN)
	}
	if len(seen) < want {
		maps.DeleteFunc(known, func(name events.Type, _ *jsonschema.Schema) bool { return seen[name] || slices.Contains(absent, name) })
		t.Errorf("%d event types occurred, want %d; missing: %v", len(seen), want, slices.Sorted(maps.Keys(known)))
	}
}
