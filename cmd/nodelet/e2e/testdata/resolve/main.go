// Resolve prints the addresses of a name with Go's resolver.
package main

import (
	"fmt"
	"log"
	"net"
	"os"
)

func main() {
	addresses, err := net.LookupHost(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(addresses)
}
