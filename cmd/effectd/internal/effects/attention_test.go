package effects

import (
	"bytes"
	"encoding/json/v2"
	"flag"
	"os"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events/wire"
)

var update = flag.Bool("update", false, "rewrite testdata/attention.txt")

func renderItems(width int, items ...wire.AttentionItem) string {
	var out strings.Builder
	printAttention(&cli.Page{Out: &out, Width: width}, attentionView{Attention: wire.Attention{Items: items}}, "", time.Time{})
	return out.String()
}

func TestAttentionFitsIn100Columns(t *testing.T) {
	lines, err := os.ReadFile("../../../../embedded/internal/attention/testdata/items.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	var items []wire.AttentionItem
	for line := range bytes.Lines(lines) {
		var item wire.AttentionItem
		if err := json.Unmarshal(line, &item); err != nil {
			t.Fatal(err)
		}
		items = append(items, item)
		for _, c := range item.Choices {
			if narrow := renderItems(30, item); !strings.Contains(narrow, c.Command+"\n") {
				t.Errorf("want %q on one line of:\n%s", c.Command, narrow)
			}
		}
	}
	const golden = "testdata/attention.txt"
	got := renderItems(100, items...)
	for line := range strings.SplitSeq(got, "\n") {
		if n := utf8.RuneCountInString(line); n > 100 && !strings.HasPrefix(line, "      effectd ") {
			t.Errorf("%q has %d columns, want at most 100", line, n)
		}
	}
	if *update {
		os.WriteFile(golden, []byte(got), 0o644)
	}
	if want, err := os.ReadFile(golden); string(want) != got {
		t.Errorf("the output differs from %s (%v); run with -update, and read the difference", golden, err)
	}
}
