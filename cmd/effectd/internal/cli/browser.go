package cli

import "github.com/effectd/effectd/cmd/effectd/internal/workstation"

// OpenBrowser opens url if a desktop is available. It ignores errors, because the caller also
// prints the link.
func (e *Env) OpenBrowser(url string) {
	workstation.Env(e.Getenv).Browser().Open(url)
}
