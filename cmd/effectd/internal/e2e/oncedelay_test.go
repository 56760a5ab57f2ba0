package e2e

import (
	"regexp"
	"strings"
	"testing"
)

func TestLongDelayOfAKeyNamesItsRemedy(t *testing.T) {
	t.Parallel()
	data, _ := startOnceLedger(t)
	do := func(command string) cmdResult {
		t.Helper()
		name, rest, _ := strings.Cut(command, " ")
		return effectd(t, append([]string{name, "--data", data}, strings.Fields(rest)...)...)
	}
	const call = "once job k --wait 0s --nothing-done 1 -- false"
	wantNoRemedy := func(r cmdResult) {
		t.Helper()
		if strings.Contains(r.err, "resume") && strings.Contains(r.err, "delay") {
			t.Errorf("the command printed:\n%s\nwant no advice to end a delay", r.err)
		}
	}
	// The eighth attempt waits 32 seconds, and the tenth 128.
	for attempt := 1; attempt <= 9; attempt++ {
		r := do(call)
		if attempt <= 8 {
			wantNoRemedy(r)
		}
		if strings.Contains(r.err, "is delayed") {
			do("resume --operation job").want(t, 0)
			r = do(call)
		}
		r.want(t, 1).wantStderr(t, "nothing was done")
	}
	shown := do(call).want(t, 3).wantStderr(t, "is delayed until").err
	hint := regexp.MustCompile(`effectd (resume --data .* --operation job)\n`).FindStringSubmatch(shown)
	if hint == nil {
		t.Fatalf("the command printed:\n%s\nwant resume with --data and --operation", shown)
	}
	effectd(t, strings.Fields(hint[1])...).want(t, 0)
	do(call).want(t, 1).wantStderr(t, "nothing was done")

	do(call).want(t, 3).wantStderr(t, "effectd resume")
	do("pause --operation job --reason incident").want(t, 0)
	wantNoRemedy(do(call).wantStderr(t, "paused"))
	do("verify").want(t, 0)
}
