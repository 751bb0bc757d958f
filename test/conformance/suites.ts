/** The groups of cases that make up each suite. */
import { attachmentCases, uploadCases } from "./attachment-cases.ts";
import { eligibilityCases } from "./eligibility-cases.ts";
import { indexCases } from "./index-cases.ts";
import { joinCases } from "./join-cases.ts";
import { exactKeyCases, keyTextCases } from "./key-text-cases.ts";
import { acquireCases, holdingCases } from "./lease-cases.ts";
import { modifyCases, observedModifyCases, replaceCases } from "./modify-cases.ts";
import { mutateCases, mutateRaceCases, txnMutateCases } from "./mutate-cases.ts";
import { namesCases } from "./names-cases.ts";
import { changeCases, overviewCases, queueChangeCases } from "./observation-cases.ts";
import { namespaceCases, queryCases } from "./query-cases.ts";
import { queryTxnCases } from "./query-txn-cases.ts";
import { ackBatchCases, batchCases, sourceIdCases } from "./queue-batch-cases.ts";
import { dequeueCases, enqueueCases, observerCases } from "./queue-delivery-cases.ts";
import { permanentCases, unseenCases } from "./queue-failure-cases.ts";
import { handlerCases } from "./queue-handler-cases.ts";
import { cancelCases, pauseCases } from "./queue-operator-cases.ts";
import { outcomeCases } from "./queue-outcome-cases.ts";
import { retryCases } from "./queue-retry-cases.ts";
import { deadLetterCases, settleCases } from "./queue-settle-cases.ts";
import { extensionCases, stateCases, subscribeCases } from "./queue-state-cases.ts";
import { workerCases } from "./queue-worker-cases.ts";
import { retentionCases } from "./retention-cases.ts";
import { scheduleCases } from "./schedule-cases.ts";
import { indexedSelectorCases, selectorCases } from "./selector-cases.ts";
import { stagedBatchCases, stagedMessageCases } from "./staged-message-cases.ts";
import { fusedCases, removalCases, updateCases } from "./state-cases.ts";
import { turnCases } from "./turn-cases.ts";
import { txnApplyCases } from "./txn-apply-cases.ts";
import { idempotencyCases, txnCommitCases, txnDecisionCases } from "./txn-cases.ts";
import { txnPreparedCases } from "./txn-prepared-cases.ts";
import { txnQueueCases } from "./txn-queue-cases.ts";
import { txnWatchCases } from "./txn-watch-cases.ts";
import { stagedUniqueKeyCases, uniqueKeyCases } from "./unique-key-cases.ts";
import { unreadPayloadCases, unreadRowCases, unreadStateCases } from "./unread-body-cases.ts";

export const suites = {
  keys: [
    acquireCases,
    holdingCases,
    turnCases,
    keyTextCases,
    exactKeyCases,
    updateCases,
    removalCases,
    fusedCases,
    uploadCases,
    attachmentCases,
    queryCases,
    eligibilityCases,
    namespaceCases,
    retentionCases,
    queryTxnCases,
    selectorCases,
    replaceCases,
    modifyCases,
    observedModifyCases,
    mutateCases,
    mutateRaceCases,
    namesCases,
    overviewCases,
    changeCases,
    unreadStateCases,
    unreadRowCases,
  ],
  queues: [
    enqueueCases,
    batchCases,
    ackBatchCases,
    sourceIdCases,
    uniqueKeyCases,
    retryCases,
    dequeueCases,
    unseenCases,
    permanentCases,
    observerCases,
    settleCases,
    deadLetterCases,
    subscribeCases,
    handlerCases,
    stateCases,
    extensionCases,
    pauseCases,
    workerCases,
    cancelCases,
    outcomeCases,
    scheduleCases,
    unreadPayloadCases,
  ],
  transactions: [
    txnCommitCases,
    txnMutateCases,
    txnDecisionCases,
    txnApplyCases,
    idempotencyCases,
    txnQueueCases,
    joinCases,
    txnPreparedCases,
    stagedBatchCases,
    stagedMessageCases,
    stagedUniqueKeyCases,
    txnWatchCases,
  ],
  "watching queues": [queueChangeCases],
  "indexed queries": [
    queryCases,
    eligibilityCases,
    namespaceCases,
    indexCases,
    indexedSelectorCases,
  ],
};

export type SuiteName = keyof typeof suites;
