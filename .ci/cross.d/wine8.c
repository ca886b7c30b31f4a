/*
 * bcryptprimitives.dll for Wine 8, which lacks it. Every Rust program imports it, so it is also the place to fill two gaps
 * of Wine's Winsock while the program under test stays unchanged.
 *
 * With CHINWAG_WINE_NO_QUIC set the gaps stay open: QUIC cannot listen, and the daemon must go on with TCP.
 */
#include <ws2tcpip.h>

#include <ntsecapi.h>
#include <string.h>

/* IP_RECVECN and IPV6_RECVECN, which MinGW's headers lack. */
#define OPTION_RECVECN 50

__declspec(dllexport) BOOL WINAPI ProcessPrng(PBYTE buffer, SIZE_T length) {
    return RtlGenRandom(buffer, length);
}

/* quinn-udp reads IPV6_V6ONLY of IPv4 sockets too. Windows answers; Wine fails. */
static int WINAPI lenient_getsockopt(SOCKET socket, int level, int option, char *value, int *length) {
    if (getsockopt(socket, level, option, value, length) == 0) return 0;
    return level == IPPROTO_IPV6 && option == IPV6_V6ONLY ? 0 : SOCKET_ERROR;
}

/* quinn-udp asks for congestion marks, which Wine cannot deliver. QUIC works without them. */
static int WINAPI lenient_setsockopt(SOCKET socket, int level, int option, const char *value, int length) {
    BOOL marks = option == OPTION_RECVECN && (level == IPPROTO_IP || level == IPPROTO_IPV6);
    return marks ? 0 : setsockopt(socket, level, option, value, length);
}

static void *replacement(const char *function) {
    if (strcmp(function, "getsockopt") == 0) return lenient_getsockopt;
    if (strcmp(function, "setsockopt") == 0) return lenient_setsockopt;
    return NULL;
}

/* The import table has two parallel arrays for each DLL: the functions' names, and the addresses that the program calls. */
static void redirect_imports(BYTE *image) {
    IMAGE_NT_HEADERS *header = (IMAGE_NT_HEADERS *)(image + ((IMAGE_DOS_HEADER *)image)->e_lfanew);
    IMAGE_DATA_DIRECTORY table = header->OptionalHeader.DataDirectory[IMAGE_DIRECTORY_ENTRY_IMPORT];
    for (IMAGE_IMPORT_DESCRIPTOR *import = (void *)(image + table.VirtualAddress); import->Name; import++) {
        IMAGE_THUNK_DATA *names = (void *)(image + import->OriginalFirstThunk);
        void **addresses = (void **)(image + import->FirstThunk);
        for (int i = 0; names[i].u1.AddressOfData; i++) {
            if (IMAGE_SNAP_BY_ORDINAL(names[i].u1.Ordinal)) continue;
            void *function = replacement((const char *)((IMAGE_IMPORT_BY_NAME *)(image + names[i].u1.AddressOfData))->Name);
            DWORD protection;
            if (function && VirtualProtect(&addresses[i], sizeof(void *), PAGE_READWRITE, &protection)) {
                addresses[i] = function;
                VirtualProtect(&addresses[i], sizeof(void *), protection, &protection);
            }
        }
    }
}

BOOL WINAPI DllMain(HINSTANCE module, DWORD reason, LPVOID reserved) {
    if (reason == DLL_PROCESS_ATTACH && GetEnvironmentVariableW(L"CHINWAG_WINE_NO_QUIC", NULL, 0) == 0) {
        redirect_imports((BYTE *)GetModuleHandleW(NULL));
    }
    return TRUE;
}
