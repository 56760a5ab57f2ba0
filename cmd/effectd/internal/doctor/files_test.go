package doctor

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestMountedSecretIsPrivate(t *testing.T) {
	const user = 65532
	for name, c := range map[string]struct {
		file unix.Stat_t
		as   int
		want bool
	}{
		"own file":                    {unix.Stat_t{Mode: 0o600, Uid: user, Gid: user}, user, true},
		"mounted for the own group":   {unix.Stat_t{Mode: 0o440, Gid: user}, user, true},
		"mounted for another group":   {unix.Stat_t{Mode: 0o440, Gid: 100}, user, false},
		"mounted for everybody":       {unix.Stat_t{Mode: 0o444, Gid: user}, user, false},
		"own file shared with others": {unix.Stat_t{Mode: 0o440, Uid: user, Gid: user}, user, false},
		"root's own shared file":      {unix.Stat_t{Mode: 0o440}, 0, false},
	} {
		if got := isPrivate(&c.file, c.as, c.as); got != c.want {
			t.Errorf("%s: isPrivate = %t, want %t", name, got, c.want)
		}
	}
}
