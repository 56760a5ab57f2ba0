package sentkeys

import (
	"fmt"
	"strings"
	"testing"
)

func TestDamagedUTF16IsRefused(t *testing.T) {
	for _, saved := range []string{"\xff\xfea\x00\n\x00b\x00c", "\xff\xfea\x00\n\x00\x00\xd8b\x00"} {
		if _, err := readLines([]byte(saved)); !strings.Contains(fmt.Sprint(err), "line 2") {
			t.Errorf("%q: error = %v, want one for line 2", saved, err)
		}
	}
}
