// Package guaranteetest checks testdata/guarantees.yaml: the files and tests that it cites exist,
// and those tests fail when a guarantee is violated. The package contains only tests.
package guaranteetest
