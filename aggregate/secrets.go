package aggregate

import "slices"

// DeclaresSecret reports whether any registered operation declares a secret with the given name.
func (s *State) DeclaresSecret(name string) bool {
	return slices.ContainsFunc(s.Operations(), func(o *Operation) bool { return slices.Contains(o.Contract.Secrets, name) })
}
