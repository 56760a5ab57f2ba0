package home

import (
	"os"
	"reflect"
	"slices"

	"github.com/effectd/effectd/events"
)

// Earlier versions accepted ambiguous values in a data directory's YAML files. Such a file must not
// prevent startup after an upgrade, so it is interpreted as before until it is edited.

// isInherited reports whether text is the unedited content of a file from an earlier version.
func (h *Home) isInherited(text []byte) bool {
	b, err := h.Basis()
	return err == nil && (b.Inherited == nil || slices.Contains(*b.Inherited, events.DigestBytes(text)))
}

// parseFile is like [ParseYAML], but tolerates ambiguous values in an inherited file.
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

// Inherit returns the errors that are tolerated in files that were written for an earlier version
// of effectd. The first call records the digests of those files. A file that is edited afterwards
// is checked strictly.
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
