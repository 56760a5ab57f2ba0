package offline

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// Every sequence of commands has the same result whether or not a node logs the changes in between.
func TestKeysOfStoppedNodeMatchThoseOfRunningNode(t *testing.T) {
	step, file := "ek_"+strings.Repeat("ab", 32), filepath.Join(t.TempDir(), "sent.txt")
	if err := os.WriteFile(file, []byte(step+"\naccount/a\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	commands := []PlaceOptions{
		{Allow: []events.OperationName{"bill"}, AlreadySent: file},
		{NotSent: map[events.OperationName][]string{"bill": {step}}},
		{NotSent: map[events.OperationName][]string{"bill": {"account/a"}}},
		{NotSent: map[events.OperationName][]string{"main/bill": {"account/a"}}},
	}
	run := func(sequence []int, isRunning bool) aggregate.KnownKeys {
		w := rehearsal.New()
		w.Do(aggregate.RegisterOperation{Contract: rehearsal.Bill(1)})
		var pending []home.SentKeys
		for i, command := range sequence {
			changes, _, _, err := planSentKeys(commands[command], w.State, pending, w.At)
			if err != nil && command == 0 {
				t.Fatal(err)
			}
			pending = append(pending, changes...)
			if isRunning || i == 0 || i == len(sequence)-1 {
				for _, change := range pending {
					w.Do(aggregate.RecordAlreadySent(change))
				}
				pending = nil
			}
		}
		return w.State.KnownKeys("bill", w.At)
	}
	for n := range 64 {
		sequence := []int{n / 16, n / 4 % 4, n % 4}
		if got, want := run(sequence, false), run(sequence, true); !reflect.DeepEqual(got, want) {
			t.Errorf("keys after the commands %v = %+v, want %+v", sequence, got, want)
		}
	}
}

func TestListCoversOlderStepsOnlyWithBothKindsOfKeys(t *testing.T) {
	first, second := "ek_"+strings.Repeat("ab", 32), "ek_"+strings.Repeat("cd", 32)
	for name, c := range map[string]struct {
		lines []string
		want  []events.SentList
	}{
		"both kinds":            {[]string{first, "17"}, []events.SentList{{Operation: "bill", HasBusinessKeys: true}}},
		"an invoice paid again": {[]string{first, "17", second, "17"}, []events.SentList{{Operation: "bill", HasBusinessKeys: true}}},
		"too few business keys": {[]string{first, "17", second}, []events.SentList{{Operation: "bill"}}},
		"a heading":             {[]string{"Key", first}, []events.SentList{{Operation: "bill"}}},
		"only business keys":    {[]string{"17"}, nil},
	} {
		w, file := rehearsal.New(), filepath.Join(t.TempDir(), "sent.txt")
		w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.Replace(rehearsal.Bill(3).Text, `key: "account/`, `key: "`, 1))})
		if err := os.WriteFile(file, []byte(strings.Join(c.lines, "\n")), 0o600); err != nil {
			t.Fatal(err)
		}
		changes, summaries, _, err := planSentKeys(PlaceOptions{Allow: []events.OperationName{"bill"}, AlreadySent: file}, w.State, nil, w.At)
		if got := describeLists(changes, summaries); err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: lists = %+v, %v; want %+v", name, got, err, c.want)
		}
	}
}
