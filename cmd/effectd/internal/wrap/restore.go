package wrap

import (
	"path/filepath"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// An Unwrapped describes what [Unwrap] did.
type Unwrapped struct {
	Restored []string `json:"restored"`
	Merged   []string `json:"merged,omitempty"` // the edits that were kept, as SERVER/MEMBER
	Warnings []string `json:"warnings,omitempty"`
	Foreign  []string `json:"-"` // the wrapped entries whose original is not among the records
}

// restore returns the original of a wrapped entry, with the edits that the entry has received.
func (o origin) restore(e *clientconfig.Entry) (string, clientconfig.Edits) {
	text, edits := e.MergeInto(string(o.original.Text))
	if len(e.Command()) != len(o.command("", "", "")) {
		edits.Unmerged = append(edits.Unmerged, "args")
	}
	return text, edits
}

// restoreAll returns the file's text with the originals of its wrapped entries.
func (r Records) restoreAll(f *clientconfig.File) []byte {
	texts := map[*clientconfig.Entry]string{}
	for _, e := range f.Entries {
		if o := r.find(parseCommand(e).id); o.original != nil {
			texts[e], _ = o.restore(e)
		}
	}
	return f.Replace(texts)
}

// Unwrap replaces the file's wrapped entries with their originals.
func Unwrap(h *home.Home, f *clientconfig.File) (u Unwrapped, err error) {
	records, err := ReadRecords(h)
	if err != nil {
		return u, err
	}
	var unmerged []string
	for _, e := range f.Entries {
		c := parseCommand(e)
		if o := records.find(c.id); o.original != nil {
			_, edits := o.restore(e)
			u.Restored, u.Merged = append(u.Restored, e.Name), append(u.Merged, qualify(e, edits.Merged)...)
			unmerged = append(unmerged, qualify(e, edits.Unmerged)...)
			records.addSighting(sighting{Place: placeOf(f, e), ID: c.id, Unwrapped: true})
		} else if c.data != "" {
			u.Foreign = append(u.Foreign, e.Name)
		}
	}
	if len(u.Restored) == 0 {
		return u, nil
	}
	if u.Warnings, err = saveEdits(h, f, unmerged); err != nil {
		return u, err
	}
	if err := records.savePlaces(h); err != nil {
		return u, err
	}
	return u, f.Write(records.restoreAll(f))
}

func qualify(e *clientconfig.Entry, members []string) (names []string) {
	for _, m := range members {
		names = append(names, e.Name+"/"+m)
	}
	return names
}

// saveEdits keeps a copy of a file that is about to lose the named edits (invariant W7).
func saveEdits(h *home.Home, f *clientconfig.File, lost []string) (warnings []string, err error) {
	if len(lost) == 0 {
		return nil, nil
	}
	path := filepath.Join(h.SecretsDir(), "wrap-edited-"+checksum(f.Text)+".txt")
	return []string{"your edits of " + strings.Join(lost, ", ") + " were not carried over; the file as it was is in " + path},
		atomicfile.Write(path, f.Text, 0o600)
}
