// Package cache has what is known of the pods of the node: the newest report of each
// worker, the pods that wait for one, and the sources that they come from. The parts that only
// look at pods read it, and syncLoop is not asked.
package cache
