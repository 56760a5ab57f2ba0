// Package guaranteetest checks testdata/guarantees.yaml: the files and tests that it cites exist,
// and those tests fail when a guarantee is violated. The package contains only tests.
//
// # Guarantees and mutants
//
// testdata/guarantees.yaml lists each guarantee with its code and its tests, as
// docs/verification.md describes.
//
// testdata/mutants.yaml lists small changes to the source, each of which violates one of those
// guarantees. The soak tier compiles them into one overlay, switches them on one at a time, and
// requires a test that the guarantee cites to fail. A panic, a timeout or a build error does not
// count. The default tier checks that every mutant still applies, and that each guarantee about
// sending once, money and authority has one.
//
// To add a guarantee, add an entry that cites its source files and tests, and then add its mutant.
//
// If you change a line that a mutant replaces, update the mutant and run it. If a mutant survives,
// strengthen the test.
//
//	go test -tags soak ./cmd/effectd/internal/guaranteetest -run 'TestMutantsAreCaught/claimed_twice'
package guaranteetest
