//go:build system || soak

package console_test

import (
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// When two ledgers share a host name, a device stores a separate passkey for each of them and
// refuses to overwrite an existing passkey.
func TestDeviceKeepsOnePasskeyPerLedger(t *testing.T) {
	tiertest.System(t)
	first, second := newFixture(t), newFixture(t)
	c := openChromium(first)
	c.addAuthenticator()
	register := func(w *fixture) {
		c.fixture = w
		c.visit(w.invite("approver"))
		c.click(`form[data-passkey] button:enabled`)
		c.waitForText("Nothing awaits your approval")
	}
	register(first)
	register(second)

	c.visit(second.invite("approver"))
	c.run(chromedp.Click(`form[data-passkey] button:enabled`))
	c.waitForText("This device already has your passkey")

	c.fixture = first
	c.signIn("approver")
	first.pay("shop", "r", "1", "alice", 6000)
	c.visit("/approvals")
	c.click(`a.what`)
	c.click(`form[data-passkey] button:enabled`)
	c.waitForText("with a signed approval")
}
