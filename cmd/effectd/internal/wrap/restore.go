package wrap

import (
	"path/filepath"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// An Unwrapped describes what [Records.Unwrap] did.
type Unwrapped struct {
	Restored []string `json:"restored"`
	Merged   []string `json:"merged,omitempty"` // the edits that were kept, as SERVER/MEMBER
	Warnings []string `json:"warnings,omitempty"`
	Foreign  []string `json:"-"` // the wrapped entries whose original is not among the records
}

// Unwrap replaces the file's wrapped entries with their originals.
func (r Records) Unwrap(h *home.Home, f *clientconfig.File) (u Unwrapped, err error) {
	texts := map[*clientconfig.Entry]string{}
	var unmerged []string
	for _, e := range f.Entries {
		c := parseCommand(e)
		if original, _ := r.find(c.id); original != nil {
			text, edits := e.MergeInto(string(original))
			if len(e.Command()) != commandLength {
				edits.Unmerged = append(edits.Unmerged, "args")
			}
			texts[e], unmerged = text, append(unmerged, qualify(e, edits.Unmerged)...)
			u.Restored, u.Merged = append(u.Restored, e.Name), append(u.Merged, qualify(e, edits.Merged)...)
		} else if c.data != "" {
			u.Foreign = append(u.Foreign, e.Name)
		}
	}
	if len(texts) == 0 {
		return u, nil
	}
	if u.Warnings, err = saveEdits(h, f, unmerged); err != nil {
		return u, err
	}
	return u, f.Write(f.Replace(texts))
}

func qualify(e *clientconfig.Entry, members []string) (names []string) {
	for _, m := range members {
		names = append(names, e.Name+"/"+m)
	}
	return names
}

// saveEdits keeps a copy of a file that is about to lose the named edits (invariant W2).
func saveEdits(h *home.Home, f *clientconfig.File, lost []string) (warnings []string, err error) {
	if len(lost) == 0 {
		return nil, nil
	}
	path := filepath.Join(h.SecretsDir(), "wrap-edited-"+checksum(f.Text)+".txt")
	return []string{"your edits of " + strings.Join(lost, ", ") + " were not carried over; the file as it was is in " + path},
		atomicfile.Write(path, f.Text, 0o600)
}

func checksum(text []byte) string { return string(events.DigestBytes(text)[:16]) }
