package home

import (
	"os"
	"reflect"
	"slices"

	"github.com/effectd/effectd/events"
)

// Earlier versions of effectd accepted ambiguous values in a data directory's YAML files. A file
// with such values must not prevent startup after an upgrade, so it is parsed under the old rules
// until the owner edits it.

// isInherited reports whether text is the content of a file that was written for an earlier version
// of effectd and has not been edited since.
func (h *Home) isInherited(text []byte) bool {
	b, err := h.Basis()
	return err == nil && (b.Inherited == nil || slices.Contains(*b.Inherited, events.DigestBytes(text)))
}

// parseFile is like [ParseYAML], but it tolerates ambiguous values if the file was written for an
// earlier version of effectd and has not been edited since.
func (h *Home) parseFile(file string, text []byte, into any) error {
	err := ParseYAML(file, text, into)
	if err == nil || !h.isInherited(text) {
		return err
	}
	reflect.ValueOf(into).Elem().SetZero()
	if parseYAML(file, text, into, false) != nil {
		return err
	}
	return nil
}

// Inherit checks for files that were written for an earlier version of effectd and contain
// ambiguous values. It returns the parse errors that are being tolerated in those files. The first
// call records the files' digests, so that a file that is edited afterwards is checked strictly.
func (h *Home) Inherit() (tolerated []error, err error) {
	digests := []events.Digest{}
	for _, f := range []struct {
		name string
		into any
	}{{h.ConfigFile(), new(Config)}, {h.UsersFile(), new(usersFile)}, {h.RetiredFile(), new(retiredFile)}} {
		text, err := os.ReadFile(f.name)
		if err != nil {
			continue // The error is reported when the file is loaded.
		}
		if err := ParseYAML(f.name, text, f.into); err != nil && h.parseFile(f.name, text, f.into) == nil {
			tolerated, digests = append(tolerated, err), append(digests, events.DigestBytes(text))
		}
	}
	if b, err := h.Basis(); err != nil || b.Inherited != nil {
		return tolerated, err
	}
	return tolerated, h.Rebase(func(b *Basis) { b.Inherited = &digests })
}
