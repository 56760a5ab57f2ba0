package console

import (
	"errors"
	"io"
	"mime"
	"net/http"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/sheet"
	"github.com/effectd/effectd/embedded/internal/walltime"
	"github.com/effectd/effectd/events/wire"
)

// incompleteExport is the last line of an export that failed after it had begun.
const incompleteExport = "\r\nERROR: THIS EXPORT IS INCOMPLETE. Download it again.\r\n"

// exportEffects streams all effects that match the filter, as `effectd list --csv` writes them.
func (v *userRequest) exportEffects() {
	q := v.r.URL.Query()
	r, refusal := v.parseFilter(q)
	if refusal == nil && q.Has("exception") {
		refusal = v.checkExceptionAccess()
	}
	if refusal != nil {
		v.renderRefusal(refusal)
		return
	}
	export := sheet.Effects{Units: v.units, NotDone: r.SelectsNotDone()}
	if q.Get("timezone") != "" {
		export.Zone, _ = parseZone(q) // parseFilter has checked it
	}
	out := &download{w: v.w, name: []string{"effects", q.Get("task"), q.Get("since"), q.Get("until")}}
	if q.Has("exception") {
		out.name = []string{nameGroupFile(r.Operation, q.Get("exception"))}
	}
	err := export.Write(out, func(add func(*wire.Effect) error) error {
		if q.Has("exception") {
			add = v.filterByException(q.Get("exception"), add)
		}
		return v.forEachEffect(r, func(x *wire.Effect) error { return add(walltime.Convert(v.clock(), x)) })
	})
	switch {
	case err == nil:
	case !out.hasBegun:
		if !errors.As(err, &refusal) {
			refusal = wire.NewError(wire.LedgerUnavailable, err.Error())
		}
		v.renderRefusal(refusal)
	default:
		// The status has been sent. Aborting the response makes a browser discard the download. A proxy
		// that speaks HTTP/1.0 cannot tell an abort from the end, so the file also gets a last line.
		v.logger.Warn("an export from the console is incomplete", "error", err)
		_, _ = io.WriteString(v.w, incompleteExport)
		_ = http.NewResponseController(v.w).Flush()
		panic(http.ErrAbortHandler)
	}
}

// A download writes a CSV file as the response. It sets the headers with the first write, so that an
// earlier failure can still be reported as a page.
type download struct {
	w        http.ResponseWriter
	name     []string // the parts of the file's name; empty ones are omitted
	hasBegun bool
}

func (d *download) Write(b []byte) (int, error) {
	if !d.hasBegun {
		d.hasBegun = true
		file := strings.Join(slices.DeleteFunc(d.name, func(part string) bool { return part == "" }), "_") + ".csv"
		d.w.Header().Set("Content-Type", "text/csv; charset=utf-8")
		d.w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": file}))
	}
	return d.w.Write(b)
}
