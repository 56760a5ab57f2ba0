package console

import "testing"

func TestRenderLine(t *testing.T) {
	for line, want := range map[string]string{
		"\tif a < b {":  "<i>\t</i>if a &lt; b {",
		"</ins><del>  ": "&lt;/ins&gt;&lt;del&gt;<u>  </u>",
		"a\u202eb\r":    `a<mark>\u{202e}</mark>b<mark>\u{d}</mark>`,
		`literal \u{9}`: `literal \u{9}`,
	} {
		if got := renderLine(line); got != want {
			t.Errorf("renderLine(%q) = %q, want %q", line, got, want)
		}
	}
}
