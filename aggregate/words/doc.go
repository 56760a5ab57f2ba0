// Package words formats events, effects and amounts as short English phrases, so that the command
// line and the console describe them identically.
package words
