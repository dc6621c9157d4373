// Prints the addresses of a name with the C library's resolver.
#include <netdb.h>
#include <stdio.h>

int main(int argc, char **argv) {
	struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *list;
	int err = getaddrinfo(argv[1], NULL, &hints, &list);
	if (err) {
		puts(gai_strerror(err));
		return 1;
	}
	for (char text[64]; list; list = list->ai_next)
		if (!getnameinfo(list->ai_addr, list->ai_addrlen, text, sizeof text, NULL, 0, NI_NUMERICHOST))
			puts(text);
	return 0;
}
