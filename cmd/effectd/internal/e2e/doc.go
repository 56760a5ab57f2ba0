// Package e2e tests the whole command line, and the manual against it. It contains only tests.
//
// The default tier runs commands and nodes inside the test process. The system and soak tiers also
// run the built program. The tests of all families share this package, because each test binary
// that contains the node takes seconds to link.
package e2e
