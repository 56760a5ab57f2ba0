package filewrite

import "testing"

// This test checks the detection of mount options that prevent locks or changes from being shared
// between machines.
func TestUnsafeMountOptions(t *testing.T) {
	const mounts = `22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/root rw,nolock
40 22 0:50 / /srv/a rw,relatime shared:20 - nfs4 host:/a rw,vers=4.2,hard,local_lock=none,addr=192.0.2.1
41 22 0:51 / /srv/b rw,relatime - nfs host:/b rw,vers=3,nolock,local_lock=all
42 22 0:52 / /srv/c rw - nfs4 host:/c rw,nocto,local_lock=none
43 22 0:53 / /srv/d rw - cifs //host/d rw,vers=3.1.1,nobrl
44 22 0:5 / /srv/e\040- rw - nfs host:/e rw,local_lock=posix
45 22 0:54 / /srv/f rw - nfs host:/f rw,local_lock=flock
`
	for minor, want := range map[uint32]string{50: "", 51: "nolock", 52: "nocto", 53: "nobrl", 5: "local_lock=posix", 54: "", 99: ""} {
		if got := findUnsafeMountOption(mounts, 0, minor); got != want {
			t.Errorf("0:%d: %q, want %q", minor, got, want)
		}
	}
}
