package agent

import (
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/guard/entries"
	"github.com/effectd/effectd/cmd/effectd/internal/guard/local"
)

func TestSetupDescribesOnlyUnmatchedAsks(t *testing.T) {
	const everyWrite = "every write of files will need"
	for _, c := range []struct {
		ask                   string
		isRecorded, isPreview bool
		want                  []string
	}{
		{ask: "delete_file", isRecorded: true},
		{ask: "delete_*", isRecorded: true},
		{ask: "delete_*"},
		{ask: "delete_file", want: []string{everyWrite, "--forget delete_file"}},
		{ask: "delet_file", isRecorded: true, want: []string{everyWrite, "effectd guard .mcp.json --forget delet_file --ask TOOL --write"}},
		{ask: "delet_file", isPreview: true, want: []string{everyWrite, "also add --forget delet_file"}},
		{ask: "wirte_*", isRecorded: true, want: []string{"has no effect", "--forget 'wirte_*' --ask TOOL --write"}},
	} {
		dir := t.TempDir()
		if c.isRecorded {
			if err := (&local.Ledger{Node: local.Node{Dir: dir}, Name: "files"}).RecordTools([]string{"delete_file"}); err != nil {
				t.Fatal(err)
			}
		}
		server := entries.Report{Name: "files", Guarded: true, Changed: true, Allow: []string{"*"}, Ask: []string{c.ask}}
		run := guardRun{Files: []*guardReport{{File: ".mcp.json", Data: dir, Written: !c.isPreview, Servers: []entries.Report{server}}}}
		var out strings.Builder
		run.printNotes(cli.NewPage(&out))
		if got := strings.Contains(out.String(), "--ask"); got != (c.want != nil) {
			t.Errorf("%+v: mentions --ask = %t, want %t:\n%s", c, got, !got, &out)
		}
		for _, want := range c.want {
			if !strings.Contains(out.String(), want) {
				t.Errorf("%+v: output = %q, want %q in it", c, &out, want)
			}
		}
	}
}

func TestGuardRefusesAnEmptyName(t *testing.T) {
	parse := func(args ...string) (c GuardCmd, err error) {
		_, err = kong.Must(&c).Parse(args)
		return c, err
	}
	for _, flag := range []string{"--ask", "--allow", "--read-only", "--errors-fail", "--forget", "--only"} {
		for _, value := range []string{"", " ", ",", "a,", ",a", "a,,b"} {
			if _, err := parse(flag, "x", flag, value); err == nil || !strings.Contains(err.Error(), flag+": a name is empty") {
				t.Errorf("%s %q: error = %v, want one about the empty name", flag, value, err)
			}
		}
	}
	c, err := parse("--ask", `a, b\,c`, "--ask=d")
	if got, want := c.choices().Ask, []string{"a", "b,c", "d"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("--ask = %q, %v, want %q", got, err, want)
	}
}
