package events_test

import (
	"bytes"
	"encoding/json/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// checkDecoding checks that `read` and the JSON library give the same result, first for text and
// then for a copy of text with one byte changed.
func checkDecoding[T any](t *rapid.T, text []byte, read func([]byte, *T) error, options ...json.Options) {
	damaged := slices.Clone(text)
	damaged[rapid.IntRange(0, len(text)-1).Draw(t, "at")] = rapid.SampledFrom([]byte(`x0 "{}[],:-\`)).Draw(t, "byte")
	for _, text := range [][]byte{text, damaged} {
		var got, want T
		err, wanted := read(text, &got), json.Unmarshal(text, &want, options...)
		if (err == nil) != (wanted == nil) || !reflect.DeepEqual(got, want) {
			t.Fatalf("%s\n got %+v, %v\nwant %+v, %v", text, got, err, want, wanted)
		}
	}
}

// A Codec encodes a reply to exactly the same bytes as the JSON library does.
func TestCodecAgreesWithLibrary(t *testing.T) {
	codec := events.NewCodec[wire.Effect]()
	rapid.Check(t, func(t *rapid.T) {
		var e wire.Effect
		events.Fill(t, reflect.ValueOf(&e).Elem())
		want, _ := json.Marshal(&e, json.Deterministic(true))
		got, err := codec.Append(nil, &e)
		if err != nil || !bytes.Equal(got, want) {
			t.Fatalf("%v\n got %s\nwant %s", err, got, want)
		}
		if !codec.ReadsItself(got) {
			t.Fatalf("fell back to the library: %s", got)
		}
		checkDecoding(t, got, codec.Read)
	})
}

func TestReadCanonicalAgreesWithLibrary(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var e aggregate.Effect
		events.Fill(t, reflect.ValueOf(&e).Elem())
		checkDecoding(t, events.CanonicalOf(&e), events.ReadCanonical[aggregate.Effect], json.RejectUnknownMembers(true))
	})
}

func TestInstantStringMatchesRFC3339Nano(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.Int64().Draw(t, "instant")
		for unit := int64(1); unit < 1e13; unit *= 10 {
			i := events.Instant(n - n%unit)
			if got, want := i.String(), i.Time().Format(time.RFC3339Nano); got != want {
				t.Fatalf("got %s, want %s", got, want)
			}
		}
	})
}
