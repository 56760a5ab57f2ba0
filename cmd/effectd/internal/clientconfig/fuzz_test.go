package clientconfig

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Wrapping an entry changes only that entry, and unwrapping it finds no edits and gives back the
// original file (invariant F1).
func FuzzWrapAndUnwrap(f *testing.F) {
	f.Add(`{"mcpServers":{"a":{"command":"x","args":["y"],"env":{"K":"v"},"timeout":5},"b":{"url":"u"}}}`)
	f.Add(byteOrderMark + "// c\r\n{\"mcp\": {\"servers\": {\"a\": {\r\n\t/* k */ \"type\": \"http\", \"url\": \"u\",\r\n\t\"x\": [1, {\"y\": null,},],\r\n},},},} // end")
	f.Add(`{"projects":{"/p":{"mcpServers":{"a":{"command":"x","n":1e400,"n":"\ud800","m":{"k":1,"k":2}}}}}}`)
	command := []string{"/bin/effectd", "mcp", `"é\`}
	f.Fuzz(func(t *testing.T, text string) {
		original, err := Parse("/p/.mcp.json", []byte(text))
		if err != nil {
			return
		}
		for i, e := range original.Entries {
			if e.Command() == nil && e.member("url") == nil {
				continue
			}
			wrapped := mustParse(t, original.Path, string(original.Replace(map[*Entry]string{e: e.WithCommand(command)})))
			if len(wrapped.Entries) != len(original.Entries) || !slices.Equal(wrapped.Entries[i].Command(), command) {
				t.Fatalf("wrapped file = %q, want the same entries, and the command %q in entry %d", wrapped.Text, command, i)
			}
			restored, edits := wrapped.Entries[i].MergeInto(e.Text())
			if got := wrapped.Replace(map[*Entry]string{wrapped.Entries[i]: restored}); string(got) != text || len(edits.Merged)+len(edits.Unmerged) > 0 {
				t.Errorf("unwrapped file = %q with the edits %+v, want %q without edits", got, edits, text)
			}
		}
	})
}

// A value that is written in quotes is read back exactly, or the file is refused.
func FuzzEnvFile(f *testing.F) {
	for _, value := range []string{"", " a b ", "a#b", "a #b", `a\nb`, "é=$X", "`a`"} {
		f.Add(value)
	}
	path := filepath.Join(f.TempDir(), ".env")
	f.Fuzz(func(t *testing.T, value string) {
		for _, quote := range []string{`"`, `'`} {
			if strings.ContainsAny(value, quote+"\n") {
				continue
			}
			if err := os.WriteFile(path, []byte("export NAME = "+quote+value+quote+" # note\r\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			if env, err := readEnvFile(path); err == nil && (len(env) != 1 || env["NAME"] != value) {
				t.Errorf("%s%s%[1]s is read as %[3]q", quote, value, env)
			}
		}
	})
}
