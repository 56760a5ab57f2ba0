// Package guaranteetest checks docs/verification.md: the files and tests that it cites exist,
// and those tests fail when a guarantee is violated. The package contains only tests.
package guaranteetest
