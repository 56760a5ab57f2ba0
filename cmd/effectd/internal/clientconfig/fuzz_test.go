package clientconfig

import (
	"slices"
	"strings"
	"testing"

	"github.com/tailscale/hujson"
)

// wrapEntry returns the entry as `effectd wrap` wrote it, with the given command. It keeps the
// client's own settings, such as a timeout, and follows the entry's layout. It drops comments, which
// may contain credentials.
func wrapEntry(e *Entry, command []string) string {
	quoted := make([]string, len(command))
	for i, word := range command {
		quoted[i] = string(hujson.String(word))
	}
	var members []string
	if e.member("type") != nil {
		members = append(members, `"type": "stdio"`)
	}
	members = append(members, `"command": `+quoted[0], `"args": [`+strings.Join(quoted[1:], ", ")+"]")
	for _, m := range e.object.Members {
		if name := nameOf(m); name != "type" && !slices.Contains(launchMembers, name) {
			members = append(members, string(hujson.String(name))+": "+string(compact(m.Value)))
		}
	}
	inner, outer := lastLineBreak(e.object.Members[0].Name.BeforeExtra), lastLineBreak(e.object.AfterExtra)
	if inner == "" {
		return "{" + strings.Join(members, ", ") + "}"
	}
	return "{" + inner + strings.Join(members, ","+inner) + outer + "}"
}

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
			wrapped := mustParse(t, original.Path, string(original.Replace(map[*Entry]string{e: wrapEntry(e, command)})))
			if len(wrapped.Entries) != len(original.Entries) || !slices.Equal(wrapped.Entries[i].Command(), command) {
				t.Fatalf("wrapped file = %q, want the same entries, and the command %q in entry %d", wrapped.Text, command, i)
			}
			restored, edits := wrapped.Entries[i].MergeInto(string(e.text))
			if got := wrapped.Replace(map[*Entry]string{wrapped.Entries[i]: restored}); string(got) != text || len(edits.Merged)+len(edits.Unmerged) > 0 {
				t.Errorf("unwrapped file = %q with the edits %+v, want %q without edits", got, edits, text)
			}
		}
	})
}
