/* The functions of quoral/client.h that control and show learned endpoints. */
#include "client/native/api/client_shell.h"

void quoral_client_learn_endpoints(quoral_client_t *self, bool is_enabled)
{
    if (!self || client_is_inherited(self)) {
        return;
    }
    pthread_mutex_lock(&self->lock);
    client_session_set_learning(self->session, is_enabled, client_now_us());
    client_wake(self);
    pthread_mutex_unlock(&self->lock);
}

char *quoral_client_endpoints(quoral_client_t *self)
{
    if (!self || client_is_inherited(self)) {
        return NULL;
    }
    buf_t list = {0};
    pthread_mutex_lock(&self->lock);
    client_session_list_endpoints(self->session, &list);
    pthread_mutex_unlock(&self->lock);
    buf_byte(&list, 0);
    return (char *)list.data;
}
