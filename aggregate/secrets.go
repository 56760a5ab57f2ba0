package aggregate

import "slices"

// DeclaresSecret reports whether any registered operation declares a secret with the given name.
func (s *State) DeclaresSecret(name string) bool {
	return slices.ContainsFunc(s.Operations(), func(o *Operation) bool { return slices.Contains(o.Contract.Secrets, name) })
}

// RenewsSecret reports whether any registered operation lets another program renew the named
// secret.
func (s *State) RenewsSecret(name string) bool {
	return slices.ContainsFunc(s.Operations(), func(o *Operation) bool { return o.Contract.RenewsSecret(name) })
}
