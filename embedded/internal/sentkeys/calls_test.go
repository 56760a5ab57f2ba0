package sentkeys

import (
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func begin(w *rehearsal.World, key string) (events.EffectID, *wire.Error) {
	c := rehearsal.Submit(rehearsal.Producer, "job", `{"n":"`+string(events.DigestOf(key))+`"}`, wire.CallerRun("job"), wire.StepOfKey(key))
	c.NonceSHA256 = events.DigestOf(key)
	d := w.Do(c)
	return d.EffectID, d.Refusal
}

func newCallWorld(t *testing.T, settings string) *rehearsal.World {
	w := rehearsal.New()
	w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract("name: job\nversion: 1\nadapter: {kind: caller}\n" + settings)})
	w.Do(aggregate.ChangePolicy{Text: `@id("all") permit(principal, action, resource);`})
	id, _ := begin(w, "old")
	claim := w.Claim(id)
	claim.NonceSHA256 = events.DigestOf("old")
	if refusal := w.Do(claim).Refusal; refusal != nil {
		t.Fatal(refusal)
	}
	return w
}

func TestKeyOfCallStopsItInEveryTenant(t *testing.T) {
	w := newCallWorld(t, "")
	list, got, err := scanAndRead([]byte("payment\nold\nInv#2\n\"a, b \"\n"+uuid), w.State, "job", w.At)
	if err != nil || got.Known != 1 || got.New != 4 {
		t.Fatalf("summary = %+v, %v; want 1 known and 4 new keys", got, err)
	}
	w.Do(aggregate.RecordAlreadySent(list))
	for key, want := range map[string]bool{"payment": true, "Inv#2": true, "a, b ": true, uuid: true, "inv#2": false, "Inv": false} {
		if _, refusal := begin(w, key); (refusal != nil && refusal.Code == wire.DuplicateEffect) != want {
			t.Errorf("%q: refusal = %v, want duplicate_effect = %v", key, refusal, want)
		}
	}
	changes, _, err := Removal([]string{"Inv#2"}, w.State, "side/job", w.At)
	if want := []string{string(w.State.KeyOfCall("side", "job", "Inv#2"))}; len(changes) != 1 || !slices.Equal(changes[0].IdempotencyKeys, want) {
		t.Errorf("removal = %+v, %v; want only %s", changes, err, want)
	}
}

func TestKeysOfCallsBesideBusinessKeys(t *testing.T) {
	w := newCallWorld(t, "exposes: [n]\n"+`unique: {key: "n/${payload.n}"}`)
	old := "n/" + string(events.DigestOf("old"))
	for file, want := range map[string]bool{"old\n12": true, "old\n12\nn/7\n" + old: false, "key\nn/7\n" + old: false} {
		if _, got, err := scanAndRead([]byte(file), w.State, "job", w.At); err != nil || got.LacksBusinessKeys != want {
			t.Errorf("summary of %q = %+v, %v; want lacks_business_keys = %v", file, got, err, want)
		}
	}
	for file, want := range map[string]string{"12": "wrong column", old + "\n7": "wrong column", "old\n12,paid": "several columns", "old\n1.2E+15": "rounded"} {
		if _, _, err := scanAndRead([]byte(file), w.State, "job", w.At); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error for %q = %v, want %q in it", file, err, want)
		}
	}
}
