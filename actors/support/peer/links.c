#include "actors/support/peer/links.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xalloc.h"
#include "messages/version.h"

void links_deinit(links_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        bytes_unref(&self->items[i].urls);
        bytes_unref(&self->items[i].configured_urls);
    }
    free(self->items);
    *self = (links_t){0};
}

peer_link_t *links_find(const links_t *self, uint64_t id)
{
    for (size_t i = 0; i < self->count; i++) {
        if (self->items[i].id == id) {
            return &self->items[i];
        }
    }
    return NULL;
}

peer_link_t *links_add(links_t *self, uint64_t id, const bytes_t *urls)
{
    assert(!links_find(self, id));
    self->items = xgrow(self->items, &self->capacity, self->count + 1, sizeof *self->items);
    peer_link_t *link = &self->items[self->count++];
    *link = (peer_link_t){.id = id, .urls = bytes_ref(urls)};
    return link;
}

void links_remove(links_t *self, peer_link_t *link)
{
    bytes_unref(&link->urls);
    bytes_unref(&link->configured_urls);
    *link = self->items[--self->count];
}

size_t links_guests(const links_t *self)
{
    size_t guests = 0;
    for (size_t i = 0; i < self->count; i++) {
        guests += !self->items[i].is_member && !self->items[i].is_contact;
    }
    return guests;
}

size_t links_contacts(const links_t *self)
{
    size_t contacts = 0;
    for (size_t i = 0; i < self->count; i++) {
        contacts += self->items[i].is_contact;
    }
    return contacts;
}

bool link_is_awaited(const peer_link_t *self)
{
    return self && self->state == LINK_CONNECTING && !self->has_closed;
}

bool links_await_voter(const links_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        const peer_link_t *link = &self->items[i];
        if (link->is_member && link->is_voter && link_is_awaited(link)) {
            return true;
        }
    }
    return false;
}

bool links_have_silent_voter(const links_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        const peer_link_t *link = &self->items[i];
        if (link->is_member && link->is_voter && link->state != LINK_CONFIRMED &&
            !link->has_closed) {
            return true;
        }
    }
    return false;
}

size_t links_unreachable_voters(const links_t *self)
{
    size_t count = 0;
    for (size_t i = 0; i < self->count; i++) {
        const peer_link_t *link = &self->items[i];
        count += link->is_member && link->is_voter && link->state != LINK_CONFIRMED;
    }
    return count;
}

uint64_t links_level(const links_t *self, uint64_t own)
{
    uint64_t lowest = own;
    for (size_t i = 0; i < self->count; i++) {
        const peer_link_t *link = &self->items[i];
        uint64_t level = link->is_active && link->level_is_known ? link->level : LEVEL_FLOOR;
        lowest = link->is_member && level < lowest ? level : lowest;
    }
    return lowest;
}

bool link_is_behind(const peer_link_t *self, uint64_t level)
{
    return self->level_is_known && self->level < level;
}

bool link_is_held_by_other(const peer_link_t *self, uint64_t incarnation)
{
    return self->is_active && self->state == LINK_CONFIRMED && incarnation != self->incarnation;
}

bool link_is_replaced(const peer_link_t *self, uint64_t incarnation)
{
    return self->is_active && self->incarnation != 0 && incarnation > self->incarnation;
}

bool link_admits(peer_link_t *self, uint64_t incarnation)
{
    if (incarnation < self->incarnation && self->is_active) {
        return false;
    }
    self->incarnation = incarnation;
    return true;
}
