package aggregate

import "slices"

// DeclaresSecret reports whether a registered operation lists the name in its secrets.
func (s *State) DeclaresSecret(name string) bool {
	return slices.ContainsFunc(s.Operations(), func(o *Operation) bool { return slices.Contains(o.Contract.Secrets, name) })
}
