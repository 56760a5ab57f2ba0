package trust

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// ForgetMark asks the node of a data directory to stop requiring its "backup" or its "archive". A
// running node accepts the request within a second, and otherwise the next start does. The returned
// function reports whether the request is still pending.
//
// A mark that can be read is still compared with the log, and a conflict that was found stays.
func ForgetMark(data, mark string) (isPending func() bool, err error) {
	if kind := marks.Kind(mark); kind != marks.Backup && kind != marks.Archive {
		return nil, fmt.Errorf("cannot forget the mark %q: specify backup or archive", mark)
	}
	h, err := home.Open(data, "")
	if err != nil {
		return nil, err
	}
	file := ForgetRequestFile(h, marks.Kind(mark))
	return func() bool { return site.PathExists(file) }, atomicfile.Write(file, nil, 0o600)
}

func ForgetRequestFile(h *home.Home, kind marks.Kind) string {
	return filepath.Join(h.Dir(), "forget-"+string(kind))
}

func ForgetRequests(d *site.Directory) []marks.Kind {
	return slices.DeleteFunc([]marks.Kind{marks.Backup, marks.Archive}, func(k marks.Kind) bool { return !site.PathExists(ForgetRequestFile(d.Home, k)) })
}
