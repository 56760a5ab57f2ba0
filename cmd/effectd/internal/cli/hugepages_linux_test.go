package cli

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestHugePagesAreSuspendedAndResumed(t *testing.T) {
	if _, err := os.Stat("/sys/kernel/mm/transparent_hugepage"); err != nil {
		t.Skip("the kernel has no transparent huge pages")
	}
	adviseHugePages(8 << 20)
	for _, step := range []struct {
		suspend bool
		flag    string
	}{{false, "hg"}, {true, "nh"}, {false, "hg"}} {
		suspendHugePages(step.suspend)
		for _, address := range []uintptr{hugePages.start, hugePages.end - 1} {
			if got := flagsOfMapping(t, address); !slices.Contains(got, step.flag) {
				t.Errorf("suspended = %t: the kernel's flags are %v, want %s", step.suspend, got, step.flag)
			}
		}
	}
}

func flagsOfMapping(t *testing.T, address uintptr) []string {
	text, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	isInside := false
	for line := range strings.Lines(string(text)) {
		var start, end uintptr
		if _, err := fmt.Sscanf(line, "%x-%x ", &start, &end); err == nil {
			isInside = start <= address && address < end
		}
		if flags, ok := strings.CutPrefix(line, "VmFlags:"); ok && isInside {
			return strings.Fields(flags)
		}
	}
	return nil
}
