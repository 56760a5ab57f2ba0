package main

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// release is a small module with a manual and a sample.
var release = map[string]string{
	"go.mod":                 "module " + module + "\n\ngo 1.27\n",
	".ci/last-release":       "commit 0\n",
	"CHANGELOG.md":           "# Changelog\n\n## 2\n\n### Upgrade steps\n\n1. None.\n\n### Fixed\n\n- FIXED\n\n## 1\n\n### Upgrade steps\n\n1. OLD\n",
	"docs/architecture.md":   "`client.Internal` is for effectd.\n",
	"docs/guides/clients.md": "Pass `WithWait`, and call `Step`.\n\n```go\nid := client.Key(ctx)\n```\n",
	"events/events.go":       "package events\ntype Outcome string\nconst Failed Outcome = \"failed\"\nfunc (Outcome) Rank() {}\nfunc Hidden() {}\n",
	"events/wire/wire.go":    "package wire\nimport \"" + module + "/events\"\ntype List[T any] struct{ Items []T; Outcome events.Outcome }\n",
	"embedded/site/site.go":  "package site\ntype Options struct{ Data string; Hook func() }\n",
	"embedded/embedded.go":   "package embedded\ntype Options struct{ Data string; Hook func() }\ntype Node struct{}\nfunc Start(Options) *Node { return nil }\nfunc (*Node) Stop() {}\nfunc (*Node) Step() {}\n",
	"docs/sample/main.go":    "package main\nimport \"" + module + "/embedded\"\nfunc main() { embedded.Start(embedded.Options{\"data\", nil}).Stop() }\n",
	"events/client/client.go": `package client
		import ("context"; "` + module + `/events/wire")
		type Client struct{}
		func WithWait(*Client) {}
		func Key(context.Context) string { return "" }
		func Internal() {}
		func (*Client) Step() {}
		func (*Client) Conn() {}
		func (*Client) List(ctx context.Context) (l wire.List[int]) { return }`,
}

// writeModule writes the release, with pairs of old and new texts replaced in all files.
func writeModule(t *testing.T, edits ...string) string {
	t.Helper()
	dir, files := t.TempDir(), maps.Clone(release)
	for edit := range slices.Chunk(edits, 2) {
		before := maps.Clone(files)
		for name, text := range files {
			files[name] = strings.ReplaceAll(text, edit[0], edit[1])
		}
		if maps.Equal(files, before) {
			t.Fatalf("no file has %q", edit[0])
		}
	}
	for name, text := range files {
		if err := writeFile(filepath.Join(dir, name), text); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestOnlyBrokenPromisesFail(t *testing.T) {
	m, err := readManual(writeModule(t))
	if err != nil {
		t.Fatal(err)
	}
	promised, err := derivePromise(m, nil)
	if err != nil {
		t.Fatal(err)
	}
	const accept, removed = "commit 0\nname client.WithWait\n", "func WithWait(*Client) {}"
	alias := []string{"package embedded\ntype Options struct{ Data string; Hook func() }", "package embedded\nimport \"" + module + "/embedded/site\"\ntype Options = site.Options"}
	for name, c := range map[string]struct {
		edits []string
		want  string
	}{
		"unshown names go":     {[]string{"func Internal() {}", "", "func Hidden() {}", "", "func (*Client) Conn() {}", "", "func (Outcome) Rank() {}", "", "func (*Node) Step() {}", ""}, ""},
		"a type moves":         {alias, ""},
		"a break is explained": {[]string{removed, "", "commit 0\n", accept, "None", "`client.WithWait`"}, ""},

		"a function of a page goes":    {[]string{removed, ""}, "client.WithWait is promised: removed"},
		"a method of a page goes":      {[]string{"func (*Client) Step() {}", ""}, "client.Client.Step is promised: removed"},
		"a method of a sample goes":    {[]string{"func (*Node) Stop() {}", ""}, "embedded.Node.Stop is promised: removed"},
		"a fragment's function goes":   {[]string{"func Key(", "func Other("}, "client.Key is promised: removed"},
		"a reached field changes":      {[]string{"Items []T", "Items [1]T"}, "wire.List.Items is promised: changed"},
		"a reached constant changes":   {[]string{`"failed"`, `"lost"`}, "events.Failed is promised: value changed"},
		"a moved type loses a field":   {append(alias, "; Hook func()", ""), "embedded.Options.Hook is promised: removed"},
		"only the old sample breaks":   {[]string{"Hook func()", "Hook func(); New int", "nil})", "nil, 0})"}, "too few values"},
		"a break is not explained":     {[]string{removed, "", "commit 0\n", accept, "FIXED", "`client.WithWait`", "OLD", "`client.WithWait`"}, "no upgrade step"},
		"a command is not explained":   {[]string{"commit 0\n", "command wrap\n"}, "no upgrade step"},
		"an accepted break is not one": {[]string{"commit 0\n", accept, "None", "`client.WithWait`"}, "breaks no promise"},
	} {
		t.Run(name, func(t *testing.T) {
			today := writeModule(t, c.edits...)
			last, err := readLastRelease(today)
			if err != nil {
				t.Fatal(err)
			}
			problems, err := check(m, promised, last, today)
			if got := strings.Join(problems, "\n"); err != nil || !strings.Contains(got, c.want) || c.want == "" && got != "" {
				t.Errorf("problems = %q, error = %v, want %q", got, err, c.want)
			}
		})
	}
}

func TestAPackageIsPromisedFromItsFirstRelease(t *testing.T) {
	root := writeModule(t)
	for name, text := range map[string]string{
		"effectdtest.go":  "package effectdtest\ntype Ledger struct{ Data string }\nfunc Start() *Ledger { return nil }\nfunc (*Ledger) WebhookURL() {}\n",
		"example_test.go": "package effectdtest_test\nimport \"" + module + "/embedded/effectdtest\"\nfunc Example() { effectdtest.Start().WebhookURL() }\n",
	} {
		if err := writeFile(filepath.Join(root, "embedded/effectdtest", name), text); err != nil {
			t.Fatal(err)
		}
	}
	m, err := readManual(root)
	if err != nil {
		t.Fatal(err)
	}
	promised, err := derivePromise(m, nil)
	if err != nil {
		t.Fatal(err)
	}
	got := slices.DeleteFunc(promised.names(), func(name string) bool { return !strings.HasPrefix(name, "effectdtest.") })
	if want := []string{"effectdtest.Ledger", "effectdtest.Ledger.Data", "effectdtest.Ledger.WebhookURL", "effectdtest.Start"}; !slices.Equal(got, want) {
		t.Errorf("promised names = %q, want %q", got, want)
	}
}
