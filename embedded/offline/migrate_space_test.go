package offline

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/site"
)

func TestShortageNamesItsRemedy(t *testing.T) {
	need := MigrationSpace{Data: 100 << 20, Temp: 50 << 20}
	disk := func(device uint64, freeMiB int64) site.Disk { return site.Disk{Device: device, Free: freeMiB << 20} }
	for _, c := range []struct {
		data, temp site.Disk
		want       string // empty if the migration fits
	}{
		{disk(1, 150), disk(1, 150), ""},
		{disk(1, 100), disk(2, 50), ""},
		{disk(1, 149), disk(1, 149), "set TMPDIR to a directory on another disk with 50 MiB free"},
		{disk(1, 90), disk(1, 90), "free up 60 MiB,"},
		{disk(1, 90), disk(2, 500), "free up 10 MiB for the data directory"},
		{disk(1, 500), disk(2, 49), "set TMPDIR to the data directory"},
	} {
		err := need.explainShortage("data", c.data, "tmp", c.temp)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: error = %v", c, err)
		}
	}
}
